//! Tests of the model and of rendering, without a real terminal.

#![allow(clippy::unwrap_used)]

mod readability;

use std::sync::Arc;

use lab::report::CheckReport;
use lab::{Lab, Status, Step};
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::Rect;

use crate::areas::Areas;
use crate::draw::{View, draw};
use crate::emulator::Emulator;
use crate::hidden::Hidden;
use crate::model::{Dialog, Effect, Focus, Model, Page};
use crate::prose::{self, LayoutOptions};
use crate::theme::{ASCII, Symbols, UNICODE};
use crate::{layout, page};
use lab_learner::progress_file::{StepProgress, StepState};
use lab_learner::terminal::tab::Work;
use lab_learner::watcher::event::WatchEvent;

const CHAPTER: &str = include_str!("../../lab/tests/fixtures/sample/chapter.md");
const LAB: &str = include_str!("../../lab/tests/fixtures/sample/lab.toml");

fn lab() -> Lab {
    lab::parse("c.md", CHAPTER, "labs/chapter-0/lab.toml", LAB).unwrap()
}

fn model() -> Model {
    let lab = lab();
    let progress = vec![StepProgress::default(); lab.steps.len()];
    Model::new(Arc::new(lab), progress, 0)
}

fn press(model: &mut Model, keys: &str) -> Vec<Effect> {
    let mut effects = Vec::new();
    for word in keys.split(' ') {
        let key = match word {
            "^G" => KeyEvent::new(KeyCode::Char('g'), KeyModifiers::CONTROL),
            "Enter" => KeyCode::Enter.into(),
            "Esc" => KeyCode::Esc.into(),
            "Tab" => KeyCode::Tab.into(),
            "Down" => KeyCode::Down.into(),
            "PgUp" => KeyCode::PageUp.into(),
            letter => KeyCode::Char(letter.chars().next().unwrap()).into(),
        };
        effects.extend(model.key(&key));
    }
    effects
}

fn report(model: &Model, check: usize, status: Status) -> CheckReport {
    let check = &model.step().checks[check];
    let result = lab::CheckResult { status, expected: "2 in number".into(), seen: "1".into(), asked: String::new() };
    CheckReport::new(check, result)
}

/// Reports `status` for all checks of the current step.
fn report_all(model: &mut Model, status: Status) {
    let checks = (0..model.step().checks.len()).map(|at| report(model, at, status)).collect();
    model.on_watch_event(WatchEvent::Checks(model.at, checks, None));
}

/// Renders the window as text.
fn render(model: &mut Model, (width, height): (u16, u16), symbols: &Symbols) -> String {
    let window = Rect::new(0, 0, width, height);
    let state = |_: &Step| StepState::Open;
    let (areas, step) = layout::fit(window, model, symbols);
    let options = LayoutOptions {
        width: usize::from(areas.text.width).saturating_sub(2),
        symbols,
        fold: None,
        at: Some(model.at),
        state: &state,
        optional: &model.optional,
        hidden: &model.hidden,
    };
    let sheet = prose::lay_out(&page::chapter(CHAPTER, &model.lab), &model.lab, &options);
    model.page = Page { lines: sheet.lines.len(), seen: areas.text.height.into(), steps: sheet.steps.clone() };

    let (answers, _answered) = std::sync::mpsc::channel();
    let mut shell = Emulator::new((areas.shell.height, areas.shell.width), answers);
    shell.print(b"manager1$ docker ps\r\n\x1b[31mred\x1b[m");
    let view = View { text: &sheet.lines, step: &step, shell: Some(&shell), symbols, colours: true };

    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    let draw_frame = |frame: &mut ratatui::Frame<'_>| {
        draw(model, &areas, &view, frame.buffer_mut());
    };
    terminal.draw(draw_frame).unwrap();
    terminal.backend().to_string()
}

#[test]
fn ctrl_g_focuses_the_book() {
    let mut model = model();
    let typed = KeyEvent::from(KeyCode::Char('n'));
    assert_eq!(model.key(&typed), [Effect::Key(typed)]);
    assert_eq!(press(&mut model, "^G n"), [Effect::Watch(Some(1))]);
    assert_eq!((model.at, model.focus), (1, Focus::Book));
    // Typing a command returns the focus to the shell.
    assert_eq!(
        press(&mut model, "d o"),
        [Effect::Key(KeyCode::Char('d').into()), Effect::Key(KeyCode::Char('o').into())]
    );
    assert_eq!(model.focus, Focus::Shell);
    // Ctrl-G focuses the book even if it already has the focus.
    press(&mut model, "^G ^G");
    assert_eq!(model.focus, Focus::Book);
    assert_eq!(press(&mut model, "g"), [Effect::Key(KeyEvent::new(KeyCode::Char('g'), KeyModifiers::CONTROL))]);
}

#[test]
fn a_command_is_typed_on_its_own_node() {
    let mut model = model();
    assert_eq!(press(&mut model, "^G n Enter"), [Effect::Watch(Some(1)), Effect::Open(1), Effect::Type(1, 0)]);
    assert_eq!((model.tabs[model.tab].name(), model.focus), ("worker1", Focus::Shell));
    // Pressing Ctrl-G Enter again runs the typed command instead of replacing it with the step's next command.
    assert_eq!(press(&mut model, "^G Enter"), [Effect::Open(1), Effect::Key(KeyCode::Enter.into())]);
    // An exercise has no command to type.
    assert_eq!(press(&mut model, "^G n Enter"), [Effect::Watch(Some(2))]);
    assert!(model.note.is_some());
}

#[test]
fn leaving_a_passing_demo_marks_it_as_passed_by() {
    let mut model = model();
    report_all(&mut model, Status::Fail);
    assert_eq!(press(&mut model, "^G n p"), [Effect::Watch(Some(1)), Effect::Watch(Some(0))]);
    report_all(&mut model, Status::Pass);
    assert_eq!(press(&mut model, "n"), [Effect::Passed(0), Effect::Watch(Some(1))]);
    assert_eq!(model.state(0), StepState::PassedBy, "the demo is read-only");
}

#[test]
fn nothing_is_solved_or_undone_without_a_yes() {
    let mut model = model();
    assert_eq!(press(&mut model, "^G S w"), []);
    assert_eq!(press(&mut model, "R"), []);
    assert_eq!(model.dialog, Some(Dialog::Ask(Work::Reset)));
    // The watcher pauses, so that the reset isn't credited to the learner.
    assert_eq!(press(&mut model, "y"), [Effect::Watch(None), Effect::Open(3)]);
    assert_eq!(model.tabs[3].name(), "reset");
    assert_eq!(press(&mut model, "Enter ^G n"), [Effect::Watch(None)]);
    assert_eq!(model.ended(3, Some(0)), [Effect::Watch(Some(1))]);
    assert_eq!(press(&mut model, "Esc Enter"), [Effect::Close(3), Effect::Open(1)]);
}

#[test]
fn an_exited_shell_is_restarted() {
    let mut model = model();
    model.ended(0, None);
    assert_eq!(press(&mut model, "x Enter"), [Effect::Renew(0)]);
    model.ended(1, None);
    assert_eq!(press(&mut model, "^G 2"), [Effect::Renew(1)]);
}

#[test]
fn completing_a_step_shows_a_note_without_scrolling() {
    let mut model = model();
    press(&mut model, "^G n n Esc");
    report_all(&mut model, Status::Fail);
    let before = (model.at, model.top);
    report_all(&mut model, Status::Pass);
    model.on_watch_event(WatchEvent::Done(2));
    assert_eq!((model.at, model.top), before);
    assert!(model.note.as_ref().unwrap().0.starts_with("Well done!"), "{:?}", model.note);
    // Events for a step other than the current one are ignored.
    press(&mut model, "^G p");
    model.on_watch_event(WatchEvent::Done(2));
    assert_eq!(model.note, None);
}

#[test]
fn a_wide_window_shows_text_and_shell_side_by_side() {
    let mut model = model();
    report_all(&mut model, Status::Pass);
    assert!(!render(&mut model, (140, 30), &UNICODE).contains('✓'), "a read-only demo isn't ticked before it is run");
    model.progress[0].state = StepState::Done;
    let shown = render(&mut model, (140, 30), &UNICODE);
    for part in
        ["A sample", "Step 1 of 3", "✓ ", "manager1  worker1  lab", "manager1$ docker ps", "step 1 of 3, 0 of 2 points"]
    {
        assert!(shown.contains(part), "no {part:?} in\n{shown}");
    }
    let row = shown.lines().nth(1).unwrap();
    assert!(row.contains("manager1$ docker ps") && row.contains('│'), "{shown}");
}

#[test]
fn a_prediction_is_hidden_until_it_is_run_or_revealed() {
    let marked = CHAPTER.replace("{step=look}", "{step=look predict}");
    let reveal: fn(&mut Model) = |model| drop(press(model, "^G v"));
    let run: fn(&mut Model) = |model| {
        let mut progress = model.progress.clone();
        progress[0].state = StepState::Done;
        model.on_watch_event(WatchEvent::Progress(progress));
    };

    for action in [reveal, run] {
        let mut model = model();
        model.hidden = Hidden::new(&marked, &model.lab, &model.progress);
        let title = model.step().title.clone();
        let answers = [title.as_str(), "HOSTNAME", "Both nodes are ready."];

        for dialog in [Some(Dialog::Details(0)), Some(Dialog::Steps(0)), Some(Dialog::Ask(Work::Solve)), None] {
            model.dialog = dialog;
            let shown = render(&mut model, (200, 60), &UNICODE);
            assert!(!answers.iter().any(|answer| shown.contains(answer)), "{shown}");
        }

        action(&mut model);
        let shown = render(&mut model, (200, 60), &UNICODE);
        assert!(answers.iter().all(|answer| shown.contains(answer)), "{shown}");
    }
}

#[test]
fn a_prediction_takes_an_answer_before_it_is_revealed() {
    let marked = CHAPTER.replace("```console {step=look}", "How many nodes?\n\n```console {step=look predict}");
    let lab = lab::parse("c.md", &marked, "labs/shop/lab.toml", LAB).unwrap();
    let mut model = model();
    model.hidden = Hidden::new(&marked, &lab, &model.progress);

    assert_eq!(press(&mut model, "^G Enter Enter Esc v Enter"), [], "an empty answer isn't one");
    assert!(render(&mut model, (80, 24), &UNICODE).contains("How many nodes?") && model.hidden.contains(model.step()));

    press(&mut model, "t w o Enter");
    assert!(
        render(&mut model, (200, 60), &UNICODE).contains("You predicted: two") && !model.hidden.contains(model.step())
    );
}

#[test]
fn a_command_to_write_is_inserted_only_after_it_was_revealed() {
    let marked = CHAPTER.replace("{step=look}", "{step=look write}");
    let lab = lab::parse("c.md", &marked, "labs/shop/lab.toml", LAB).unwrap();
    let mut model = model();
    model.hidden = Hidden::new(&marked, &lab, &model.progress);

    assert!(!press(&mut model, "^G Enter").contains(&Effect::Type(0, 0)));
    assert!(render(&mut model, (200, 60), &UNICODE).contains("Your turn"));
    assert!(press(&mut model, "^G v Enter").contains(&Effect::Type(0, 0)));
}

#[test]
fn enter_continues_after_a_solved_exercise() {
    let mut model = model();
    model.at = model.lab.steps.iter().position(|step| step.kind == lab::StepKind::Exercise).unwrap();
    assert_eq!(model.next_command(), None);

    model.progress[model.at].state = StepState::Done;
    assert_eq!(model.next_command().as_deref(), Some("continue"));
}

#[test]
fn a_small_window_shows_one_side_at_a_time() {
    let mut model = model();
    let shown = render(&mut model, (80, 24), &UNICODE);
    assert!(shown.contains("manager1$ docker ps") && !shown.contains("First we look"), "{shown}");
    press(&mut model, "^G");
    let shown = render(&mut model, (80, 24), &UNICODE);
    assert!(!shown.contains("docker ps") && shown.contains("First we look"), "{shown}");
}

#[test]
fn every_dialog_renders_at_every_size() {
    let predict = Dialog::Predict(crate::keys::Action::Reveal);
    let dialogs =
        [Dialog::Help, Dialog::Details(9), Dialog::Steps(2), Dialog::Ask(Work::Solve), Dialog::Picture, predict];
    for dialog in dialogs.map(Some).into_iter().chain([None]) {
        for focus in [Focus::Shell, Focus::Book, Focus::Scrollback] {
            for size in [(1, 1), (20, 5), (56, 14), (57, 40), (80, 24), (126, 14), (200, 60)] {
                let mut model = model();
                model.dialog = dialog;
                model.focus = focus;
                report_all(&mut model, Status::Error);
                model.hinted(0, 3);
                let shown = render(&mut model, size, &ASCII);
                assert!(shown.is_ascii(), "{shown}");
                let small = Areas::too_small(Rect::new(0, 0, size.0, size.1));
                assert_eq!(shown.contains("This window"), small && size.0 > 11, "{shown}");
            }
        }
    }
}
