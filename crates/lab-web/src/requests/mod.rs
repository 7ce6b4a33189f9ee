//! Carries out the pages' requests. A result that all pages show goes to the board, and any other to the page that asked.

mod class;
mod commands;
pub mod error;
mod exercises;
mod hand_in;
pub mod labs;
mod policy;
mod preview;
mod shells;
pub mod subcommand;
mod work;

use std::sync::Arc;

use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::sync::mpsc::UnboundedSender;

use crate::message::{ClientMessage, Envelope};
use crate::stack_file;
use crate::state::AppState;
use error::{RequestError, Result};
use lab_learner::{page_notes, text_file};

/// Limits the requests that run at a time, each of which has a thread.
static RUNNING: Semaphore = Semaphore::const_new(64);

/// Handles a request without blocking, and sends its reply to `replies`.
pub fn handle(app: &Arc<AppState>, Envelope { id, message }: Envelope, replies: &UnboundedSender<Value>) {
    // These are quick, and their order matters.
    let is_immediate =
        matches!(message, ClientMessage::Look(_) | ClientMessage::Terminal { .. } | ClientMessage::Size { .. });

    let Ok(permit) = RUNNING.try_acquire() else { return reply(replies, id, Err(RequestError::TooManyRequests)) };
    let app = Arc::clone(app);
    let replies = replies.clone();
    let work = move || {
        let _permit = permit;
        let result = carry_out(&app, message).map_err(|error| keep_secret(&app, error));
        reply(&replies, id, result);
    };
    if is_immediate {
        work();
    } else {
        std::thread::spawn(work);
    }
}

/// In an exam, logs what a subcommand said, and gives the student only the fact that it failed.
fn keep_secret(app: &AppState, error: RequestError) -> RequestError {
    match error {
        RequestError::Failed(reason) if app.exam().is_some() => {
            eprintln!("swarmlab: {reason}");
            RequestError::NotSetUp
        }
        error => error,
    }
}

/// Sends the result of a request to its page.
pub fn reply(replies: &UnboundedSender<Value>, id: Option<u64>, result: Result<Value>) {
    let mut reply = match result {
        Ok(_) if id.is_none() => return,
        Ok(value) => json!({ "value": value }),
        Err(error) => error.reply(),
    };
    reply["id"] = id.into();

    // The page may have been closed.
    let _ = replies.send(json!({ "reply": reply }));
}

fn carry_out(app: &Arc<AppState>, message: ClientMessage) -> Result<Value> {
    match message {
        ClientMessage::Check(address) => return Ok(json!(exercises::check(app, &address)?)),
        ClientMessage::File { chapter, node, request } => return Ok(json!(file(app, &chapter, &node, &request)?)),
        ClientMessage::Lint { text } => return Ok(json!(stack_file::first_problem(&text))),
        ClientMessage::Import { name, base64 } => return Ok(hand_in::import(app, &name, &base64)?.into()),
        ClientMessage::Download { handout } => return Ok(hand_in::download(app, &handout)?.into()),
        ClientMessage::FindClass { address } => return class::find(&address),
        ClientMessage::Fetch { port, node, path } => return preview::fetch(app, port, node.as_deref(), &path),
        ClientMessage::SyncNotes { book, kind, changes } => return Ok(page_notes::sync(book, kind, changes)?.into()),
        ClientMessage::ExportWork => return Ok(json!(work::export()?)),
        ClientMessage::SyncWork { known } => return work::changes(known),

        ClientMessage::Look(look) => app.look_at(look),
        ClientMessage::Open(target) => labs::open(app, &target)?,
        ClientMessage::StartOver(target) => labs::start_over(app, &target)?,
        ClientMessage::Practice { code, level, area } => labs::practise(app, code.as_deref(), level, area.as_deref())?,
        ClientMessage::Close => labs::stop(app)?,
        ClientMessage::Run(address) => commands::run(app, &address)?,
        ClientMessage::Halt(address) => commands::halt(app, &address),
        ClientMessage::Hint { address, count } => exercises::hint(app, &address, count)?,
        ClientMessage::Solution(address) => exercises::open_solution(app, &address)?,
        ClientMessage::Reset(address) => labs::reset(app, &address)?,
        ClientMessage::Prepare(address) => labs::prepare(app, &address)?,
        ClientMessage::LoadLabs { base64 } => work::load_labs(app, &base64)?,
        ClientMessage::ImportWork { name, text, yes } => work::import(app, &name, &text, yes)?,
        ClientMessage::Solve(address) => shells::solve(app, &address)?,
        ClientMessage::Pull(address) => shells::pull(app, &address)?,
        ClientMessage::Terminal { name, rows, columns } => shells::open(app, &name, (rows, columns)),
        ClientMessage::Size { terminal, rows, columns } => app.terminals.resize(terminal, (rows, columns)),
        ClientMessage::WriteAnswer { handout, question, text } => {
            hand_in::write_answer(app, &handout, &question, &text)?
        }
        ClientMessage::Submit { handout, student, attempts } => hand_in::submit(app, &handout, &student, &attempts)?,
        ClientMessage::Finish => app.exam().ok_or(RequestError::Outdated)?.finish()?,
        ClientMessage::JoinClass { target, address, name } => class::join(app, &target, &address, &name)?,
        ClientMessage::LeaveClass => class::leave(app)?,
        ClientMessage::Hand { up } => class::set_hand(app, up)?,
        // The connection handles these.
        ClientMessage::Attach { .. } | ClientMessage::Seen { .. } | ClientMessage::Picture(_) => {}
    }
    Ok(Value::Null)
}

fn file(app: &AppState, chapter: &str, node: &str, request: &text_file::Request) -> Result<text_file::Reply> {
    let active = labs::running(app).filter(|active| active.lab.id == chapter).ok_or(RequestError::NotRunning)?;
    let reply = text_file::request(&*active.cluster()?, node, request);

    if request.text.is_some() {
        app.record_action();
    }
    Ok(reply)
}
