//! `--class ADDRESS`, by which `start` and `learn` join a class: of the student's own will, and told what is sent before it is.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use classroom::room::code::Invitation;
use classroom::room::message::{Welcome, Word, notice};
use classroom::room::{clean, limits};
use lab::Lab;

use lab_learner::class::client::{Client, Trouble};
use lab_learner::session::Session;
use lab_learner::session::student::Student;
use lab_learner::session::student::now;
use lab_runner::error::Failure;
use lab_runner::text::fold;

/// How long the class may take to answer.
const PATIENCE: Duration = Duration::from_secs(8);

/// `--class ADDRESS --name NAME`
#[derive(Debug, Default, clap::Args)]
pub struct Join {
    /// Join a class, so that your teacher sees how far you are; your teacher has the address
    #[arg(long, value_name = "ADDRESS")]
    class: Option<Invitation>,
    /// Your name, as your teacher should see it [default: you are asked]
    #[arg(long, value_name = "NAME", requires = "class")]
    name: Option<String>,
}

/// A class that has answered.
pub struct Found<'a> {
    join: &'a Join,
    class: &'a Invitation,
    client: Client,
    /// What it works on.
    pub welcome: Welcome,
}

impl Join {
    /// Asks the class what it works on, before a lab is booted for it. Of the student nothing is told yet.
    pub fn find(&self) -> Result<Option<Found<'_>>, Failure> {
        let Some(class) = &self.class else { return Ok(None) };
        let client = Client::new(class).map_err(unheard)?;
        let welcome = client.welcome(PATIENCE).map_err(unheard)?;
        Ok(Some(Found { join: self, class, client, welcome }))
    }
}

fn unheard(trouble: Trouble) -> Failure {
    match trouble {
        Trouble::Away(..) => Failure::usage(format!("{trouble}\nWithout `--class` the lab starts for you alone.")),
        _ => Failure::usage(trouble.to_string()),
    }
}

impl Found<'_> {
    /// Says what will be sent, takes the student's name for a yes, and joins.
    pub fn enter(&self, lab: &Lab) -> Result<(), Failure> {
        let title = &self.welcome.title;
        let session = Session::load()?;
        let before = session.student(now()).filter(|student| student.class.code == self.class.code);
        let student = match before.filter(|_| self.join.name.is_none()) {
            // the same class at another address, say: its laptop has moved
            Some(student) => Student { class: self.class.clone(), ..student.clone() },
            None => {
                say!("{}\n", fold(&notice(title, &self.class.address)));
                let name = self.join.name.clone().map_or_else(ask, Ok)?;
                let wrong =
                    || Failure::usage(format!("`--name` needs letters that can be shown, at most {}", limits::NAME));
                let name = clean(&name).ok_or_else(wrong)?;
                let new = Student::new(self.class.clone(), title.clone(), name);
                let new = new.map_err(Failure::io("draw a random word"))?;
                // with another name, but the same student
                Student { student: before.map_or(new.student.clone(), |before| before.student.clone()), ..new }
            }
        };
        // the attendant tells all that follows; this first word may be refused, which should be known
        self.client.say(&Word::Here(student.state(&session, lab)), PATIENCE).map_err(unheard)?;
        say!("{}, you are in the class `{title}`.", student.name);
        Ok(Session::edit(|session| session.join(student))?)
    }
}

fn ask() -> Result<String, Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage(
            "nothing was sent: there is no terminal to ask for your name; say it by `--name NAME`",
        ));
    }
    print!("Your name, or nothing to stay out: ");
    let _ = std::io::stdout().flush();
    let mut name = String::new();
    std::io::stdin().read_line(&mut name).map_err(Failure::io("read your name"))?;
    match clean(&name) {
        Some(name) => Ok(name),
        None => Err(Failure::usage(
            "nothing was sent, and you are in no class. Without `--class` the lab starts for you alone",
        )),
    }
}
