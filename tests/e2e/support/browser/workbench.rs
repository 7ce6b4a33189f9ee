//! What a reader does in the workbench.

use std::path::Path;

use super::Browser;

/// The rows of the first terminal.
const ROWS: &str = ".wb-terminal .xterm-rows";

impl Browser {
    /// Clicks the button that runs a step's command, and waits for the command to finish.
    pub fn run(&mut self, step: &str, command: u64) {
        let button = format!("document.querySelectorAll('#{step} .wb-run')[{command}]");
        // A page that is still loading has nothing to unlock yet.
        self.until(&button);
        self.unlock(step);
        self.click_found(&button);
        self.until(&format!("{button}.matches('[data-ended]')"));
    }

    /// Does what a step asks for before it can be run: makes a prediction, or asks for the book's command.
    pub fn unlock(&mut self, step: &str) {
        let id = step.trim_start_matches("step-");
        let field = format!(".lab-guess[data-steps~={id}] input");
        if self.value(&format!("document.querySelector('{field}')?.value === ''")) == true {
            self.click(&field);
            self.inserts("no idea");
        }

        let show = format!("#{step}.lab-write:not(.lab-revealed) .lab-reveal");
        if self.value(&format!("document.querySelector('{show}') !== null")) == true {
            self.click(&show);
        }
    }

    /// Runs the open steps among the first `most` of a chapter by clicking their buttons. swarmlab solves the exercises.
    pub fn work_through(&mut self, most: usize) {
        self.work_through_with(most, |browser, id| {
            browser.click_text(&format!("#{id} button"), "Solve for me");
            browser.agree("Run the solution");
        });
    }

    /// Like [`Self::work_through`], but `solve` gets the ID of each exercise's element.
    pub fn work_through_with(&mut self, most: usize, solve: impl Fn(&mut Self, &str)) {
        self.until("window.isAlive");
        let steps = self.value(
            "[...document.querySelectorAll('.lab-step:not([data-state=optional])')]
                .map((step) => ({
                    id: step.id,
                    runButtons: step.querySelectorAll('.wb-run').length,
                    isFinished: /done|skipped/.test(step.dataset.state),
                }))",
        );

        for step in steps.as_array().unwrap().iter().take(most).filter(|step| step["isFinished"] == false) {
            let id = step["id"].as_str().unwrap();
            let run_buttons = step["runButtons"].as_u64().unwrap();
            let is_exercise = run_buttons == 0;
            if is_exercise {
                let state = self.value(&format!("document.querySelector('#{id}').dataset.state"));
                assert_eq!(state, "open", "a demo solved {id}");
                solve(self, id);
            } else {
                (0..run_buttons).for_each(|command| self.run(id, command));
                self.repeat_if_too_early(id, run_buttons - 1);
            }

            self.until(&format!("/done|skipped/.test(document.querySelector('#{id}').dataset.state)"));
            self.until_text(".wb-status", "Running:");
        }
    }

    /// Waits for a demo's tick. Like a reader, it runs a failed command again if the page says that the swarm may need a moment.
    fn repeat_if_too_early(&mut self, step: &str, command: u64) {
        self.until(&format!(
            "((step) => {{
                const isTooEarly = step.querySelector('.wb-failed') && step.textContent.includes('may need a moment');
                const button = step.querySelectorAll('.wb-run')[{command}];
                if (isTooEarly && button.matches('[data-ended]')) button.click();
                return /done|skipped/.test(step.dataset.state);
            }})(document.getElementById('{step}'))"
        ));
    }

    /// Waits until the page shows this many steps as finished.
    pub fn until_finished(&mut self, steps: usize) {
        let finished = ".lab-step[data-state]:not([data-state=open], [data-state=optional])";
        self.until(&format!("document.querySelectorAll('{finished}').length === {steps}"));
    }

    /// Answers the page's question with this button.
    pub fn agree(&mut self, label: &str) {
        self.click_text("dialog[open] button", label);
    }

    /// Waits for an error that contains `words`, and dismisses it.
    pub fn expect_error(&mut self, words: &str) {
        self.until_text(".wb-error", words);
        self.click(".wb-error button");
    }

    /// Switches to a machine's shell, and waits for its prompt.
    pub fn choose_shell(&mut self, machine: &str) {
        self.click_text(".wb-terminal .wb-tab", machine);
        self.until_text(&format!("[aria-label={machine}] .xterm-rows.xterm-focus"), &format!("{machine}$"));
    }

    /// Types a line and presses Enter.
    pub fn enter_line(&mut self, line: &str) {
        self.inserts(line);
        self.press("Enter");
    }

    /// Waits until the first terminal shows `text`.
    pub fn until_printed(&mut self, text: &str) {
        self.until_text(ROWS, text);
    }

    /// Opens a file in the editor, which gets the focus.
    pub fn edit(&mut self, name: &str) {
        self.click_text(".wb-tab", "Editor");
        self.click(".wb-files input");
        self.enter_line(name);
        self.until_text(".wb-file-name", name);
        self.until("document.activeElement.matches('.cm-content')");
    }

    /// Saves the file in the editor.
    pub fn save(&mut self) {
        self.click_text(".wb-toolbar button", "Save");
        self.until_text(".wb-file-name", ", saved");
    }

    /// Writes a file in the editor, and reads it in the terminal, which gets the focus.
    pub fn write_file_in_editor(&mut self) {
        self.edit("tea.yml");
        self.until_text(".wb-file-name", "manager1:/root/tea.yml, new file");
        // The third line is indented automatically.
        self.types("tea:\n  name: <b>oolong\nprice: 4");
        self.save();

        self.choose_shell("manager1");
        self.types("clear; tr ' \\n' '_|' <tea.yml\n");
        self.until_printed("tea:|__name:_<b>oolong|__price:_4|");
    }

    /// Drops a file on the page or, without a mouse, chooses it. The system's file dialog can't be driven, so the event is
    /// synthetic.
    pub fn give_file(&mut self, name: &str, content: &[u8]) {
        let event = if self.keyboard_only {
            self.click("input[type=file]");
            "Object.assign(document.activeElement, { files: dataTransfer.files }).dispatchEvent(new Event('change'))"
        } else {
            "document.body.dispatchEvent(new DragEvent('drop', { dataTransfer, bubbles: true, cancelable: true }))"
        };
        let file = format!("new File([new Uint8Array({content:?})], {name:?})");
        self.value(&format!("{{ const dataTransfer = new DataTransfer(); dataTransfer.items.add({file}); {event}; }}"));
    }

    /// Fails if axe-core finds anything, in the light or the dark theme.
    #[track_caller]
    pub fn assert_accessible(&mut self) {
        let axe = Path::new(env!("CARGO_MANIFEST_DIR")).join(".ci/node_modules/axe-core/axe.min.js");
        let Ok(axe) = std::fs::read_to_string(axe) else { return test_skip::skip("axe-core") };
        self.value(&(axe + "; null"));

        for theme in ["navy", "light"] {
            self.value(&format!("document.querySelector('#mdbook-theme-{theme}').click()"));
            self.until("document.getAnimations().every((animation) => animation.playState !== 'running')");
            let found = self.value(
                "axe.run({ resultTypes: ['violations'] }).then(({ violations }) =>
                    violations.flatMap(({ id, nodes }) => nodes.slice(0, 3).map((node) => [id, node.html, node.failureSummary])))",
            );
            assert!(found.as_array().unwrap().is_empty(), "{theme}: {found:#}");
        }
    }
}
