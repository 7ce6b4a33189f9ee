//! Opens a hosted class, runs it until the teacher closes it, and shuts its seats down.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use classroom::Student;
use classroom::room::Room;
use classroom::room::code::PORT;
pub use hyper::Uri;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::task::spawn_blocking;
use tokio_rustls::TlsAcceptor;

use crate::door::Door;
use crate::exam::Exam;
use crate::host::{Host, MAX_SEATS};
use crate::material::Material;
use crate::pages::teacher;
use crate::store::{self, Saved};
use crate::{capacity, collect, tls};
use lab_learner::hosted::exam::Record;
use lab_runner::book::BookBuilder;
use lab_runner::error::CliError;
use lab_runner::listener::ShutdownSignal;
use lab_teach::grader::Shard;
use lab_teach::live_class::open::{bind, reachable_addresses};
use lab_web::{AllowedHosts, Files};

const TICK: Duration = Duration::from_secs(1);
/// How long the seats may take to stop their labs. Any that is still running then does so without the host.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);

/// How to host a class.
#[derive(Debug)]
pub struct Options {
    /// The local address.
    pub listen: Option<SocketAddr>,
    /// The address that students use, if it isn't this machine's own.
    pub url: Option<Uri>,
    /// Who encrypts the connections.
    pub encryption: Encryption,
    /// The most labs at once. The default is this machine's [estimate](capacity::estimate).
    pub labs: Option<usize>,
    /// The time without input after which a lab stops.
    pub idle: Duration,
    /// The part of the roster that this machine hosts.
    pub shard: Option<Shard>,
    /// Whether to start a new class instead of resuming the stored one.
    pub fresh: bool,
    /// Whether it's a rehearsal, which starts at once, and leaves nothing in the store or the gradebook.
    pub is_rehearsal: bool,
}

/// Who encrypts the connections.
#[derive(Debug)]
pub enum Encryption {
    /// The host, with a certificate that it makes.
    SelfSigned,
    /// The host, with the certificate and the private key in these files.
    Own(PathBuf, PathBuf),
    /// A proxy in front of it.
    Proxy,
}

/// What the teacher needs to know of a class that has just opened.
pub struct Opened {
    /// Its title.
    pub title: String,
    /// The address that students use.
    pub url: String,
    /// The teacher's page on this machine.
    pub page: String,
    /// The teacher's page from other devices.
    pub remote_page: String,
    /// The joining code, if there is no roster.
    pub code: Option<String>,
    /// The students with their links.
    pub links: Vec<(Student, String)>,
    /// The most labs at once.
    pub labs: usize,
    /// Whether an earlier class was resumed.
    pub resumed: bool,
}

impl Options {
    /// Keeps the students whom this machine hosts, and fails if it can't.
    pub fn fit(&self, material: &mut Material) -> Result<(), CliError> {
        if let Some(shard) = self.shard {
            // By id, so that nobody moves to another machine when the roster changes.
            material.students.retain(|student| shard.has(&student.id));
            if material.students.is_empty() {
                return Err(CliError::usage(
                    "this shard has no students; --shard needs a roster, and fewer shards than students",
                ));
            }
        }

        let students = material.students.len();
        if students > MAX_SEATS {
            return Err(CliError::usage(format!(
                "one machine hosts at most {MAX_SEATS} students; split the class with --shard"
            )));
        }
        if material.exam.is_some() && students > self.labs() {
            return Err(CliError::usage(format!(
                "all {students} students need their labs at once, but this machine has room for about {}. Split the class with \
                 --shard, or insist with `--at-once {students}`",
                self.labs()
            )));
        }
        capacity::lacks().map_or(Ok(()), |why| Err(CliError::usage(why)))
    }

    /// Returns whether the stored class has had all these students, with the tasks as they are now.
    pub fn has_hosted(&self, material: &Material) -> Result<bool, CliError> {
        let saved = if self.fresh || self.is_rehearsal { None } else { Saved::read(&self.dir_of(material)?)? };
        let has = |saved: &Saved, student: &Student| saved.members.iter().any(|member| member.student.id == student.id);
        Ok(saved.is_some_and(|saved| {
            saved.edition == material.edition() && material.students.iter().all(|one| has(&saved, one))
        }))
    }

    fn dir_of(&self, material: &Material) -> Result<PathBuf, CliError> {
        let shard = self.shard.map(|shard| format!("+{}", shard.name())).unwrap_or_default();
        Ok(store::root()?.join(material.name() + &shard))
    }

    fn labs(&self) -> usize {
        self.labs.unwrap_or_else(|| capacity::estimate().0)
    }
}

/// Runs the class until the teacher presses Ctrl-C. `material` has been [fitted](Options::fit), and an assignment frozen. `announce` is
/// called once students can connect.
pub fn run(material: Material, options: &Options, announce: &dyn Fn(&Opened)) -> Result<(), CliError> {
    // Each connection and each seat takes a few files.
    if let Ok((_, most)) = getrlimit(Resource::RLIMIT_NOFILE) {
        let _ = setrlimit(Resource::RLIMIT_NOFILE, most.min(1 << 16), most);
    }

    let root = store::root()?;
    store::create_private(&root)?;
    let scratch = options.is_rehearsal.then(|| tempfile::tempdir_in(&root)).transpose();
    let scratch = scratch.map_err(CliError::io("cannot create the rehearsal's directory"))?;
    let dir = scratch.as_ref().map_or_else(|| options.dir_of(&material), |scratch| Ok(scratch.path().to_owned()))?;
    let _lock = store::claim(&dir, options.fresh)?;

    let earlier = Saved::read(&dir)?;
    let resumed = earlier.is_some();
    let saved = prepare(earlier, &material, options)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(CliError::io("cannot start the server"))?;

    runtime.block_on(async {
        let mut shutdown = ShutdownSignal::new().map_err(CliError::io("cannot install signal handlers"))?;
        lab_cluster::interrupt::stand_down();
        let (host, port) = listen(material, saved, dir, options).await?;
        announce(&describe(&host, port, resumed));

        let mut collected = Collected::new();
        tokio::select! {
            () = shutdown.recv() => {}
            () = keep_time(&host) => {}
            () = keep_books(&host, &mut collected, options.is_rehearsal) => {}
        }
        close(&host, &mut collected, options.is_rehearsal).await
    })
}

/// Returns the class as it was stored, with today's material and students.
fn prepare(earlier: Option<Saved>, material: &Material, options: &Options) -> Result<Saved, CliError> {
    let room = || Room::new(material.plan.clone());
    let mut saved = earlier.map_or_else(|| Saved::new(room()), Ok)?;
    if saved.room.plan != material.plan {
        saved.room = room();
    }

    saved.edition = material.edition();

    if !material.students.is_empty() {
        saved.enroll(&material.students)?;
    }
    if options.is_rehearsal {
        saved.timer.start();
        saved.has_debriefs = true;
    }
    Ok(saved)
}

/// Opens the door, and returns the host with its local port.
async fn listen(
    material: Material,
    saved: Saved,
    dir: PathBuf,
    options: &Options,
) -> Result<(Arc<Host>, u16), CliError> {
    let config = match &options.encryption {
        Encryption::SelfSigned => {
            Some(saved.identity.server().map_err(CliError::io("cannot load the class certificate"))?)
        }
        Encryption::Own(certificate, key) => Some(tls::read(certificate, key)?),
        Encryption::Proxy => None,
    };
    let files = read_book(&material)?;

    let is_local = config.is_none() || options.is_rehearsal;
    let default = if is_local { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
    let wanted = options.listen.unwrap_or(SocketAddr::new(default.into(), PORT));
    let (address, listeners) = bind(wanted).await?;

    let scheme = if options.is_rehearsal { "http" } else { "https" };
    let own_url = || format!("{scheme}://{}", reachable_addresses(address).first().unwrap_or(&address));
    let url = options.url.as_ref().map_or_else(own_url, |url| url.to_string().trim_end_matches('/').to_owned());
    let names = Vec::from_iter(options.url.as_ref().and_then(Uri::host).map(str::to_owned));

    let host = Host::new(material, saved, dir, url, options.labs(), options.idle);
    host.save()?;
    let door =
        Door::new(Arc::clone(&host), files, AllowedHosts { is_public: true, names }, config.map(TlsAcceptor::from));
    for listener in listeners {
        tokio::spawn(Arc::clone(&door).serve(listener));
    }
    Ok((host, address.port()))
}

fn read_book(material: &Material) -> Result<Files, CliError> {
    lab_web::check_libraries().map_err(|missing| CliError::usage(missing.to_string()))?;
    // The host is root, so it runs no program that a book names.
    let mut book = BookBuilder::load(&material.content, false)?;
    let files = Files::read(&book.preview()?).map_err(CliError::io("cannot read the built book"))?.hosted();
    Ok(if material.exam.as_ref().is_none_or(|exam| exam.book) { files } else { files.without_book() })
}

fn describe(host: &Host, port: u16, resumed: bool) -> Opened {
    let state = host.lock();
    let links = state.saved.enrolled().map(|(_, member)| (member.student.clone(), teacher::link(host, member)));
    Opened {
        title: host.material.plan.title.clone(),
        url: host.url.clone(),
        page: format!("http://127.0.0.1:{port}/{}", state.saved.key),
        remote_page: format!("{}/{}", host.url, state.saved.key),
        code: host.material.students.is_empty().then(|| teacher::code(&state)),
        links: links.collect(),
        labs: host.labs,
        resumed,
    }
}

/// Ticks forever. Nothing here waits for the disk.
async fn keep_time(host: &Arc<Host>) {
    let mut last = Instant::now();
    loop {
        host.tick(std::mem::replace(&mut last, Instant::now()).elapsed());
        tokio::time::sleep(TICK).await;
    }
}

/// When each seat's record was last changed, as of the last collection.
type Collected = BTreeMap<usize, Option<SystemTime>>;

/// Saves the class, follows the exam's settings and collects the exams that are over, forever.
async fn keep_books(host: &Arc<Host>, collected: &mut Collected, is_rehearsal: bool) {
    loop {
        tokio::time::sleep(TICK).await;
        update_books(host, collected, is_rehearsal).await;
    }
}

async fn update_books(host: &Arc<Host>, collected: &mut Collected, is_rehearsal: bool) {
    let host = Arc::clone(host);
    let mut known = collected.clone();
    let updated = spawn_blocking(move || {
        host.note("store", host.save());
        host.note("settings", reread_exam(&host));
        if !is_rehearsal {
            host.note("gradebook", collect_finished(&host, &mut known));
        }
        known
    });
    if let Ok(known) = updated.await {
        *collected = known;
    }
}

fn reread_exam(host: &Host) -> Result<(), CliError> {
    let Some(class) = host.material.class.as_ref().filter(|_| host.material.exam.is_some()) else { return Ok(()) };
    // An editor may have removed the file for a moment.
    if let Some(exam) = Exam::read(class)? {
        host.lock().exam = Some(exam);
    }
    Ok(())
}

fn collect_finished(host: &Host, collected: &mut Collected) -> Result<(), CliError> {
    let Some(class) = &host.material.class else { return Ok(()) };
    let state = host.lock();
    let finished = state.saved.enrolled().filter(|(number, member)| member.has_come && state.is_settled(*number));
    let (numbers, seats): (Vec<_>, Vec<_>) = finished
        .map(|(number, member)| (number, (member.student.clone(), state.saved.seat(&host.dir, number))))
        .unzip();
    drop(state);

    let latest =
        Collected::from_iter(numbers.into_iter().zip(seats.iter().map(|(_, seat)| Record::changed(&seat.dir))));
    if latest != *collected && !seats.is_empty() {
        collect::collect(&class.folder, &host.material.content, &host.dir, &seats)?;
    }
    *collected = latest;
    Ok(())
}

async fn close(host: &Arc<Host>, collected: &mut Collected, is_rehearsal: bool) -> Result<(), CliError> {
    eprintln!("\nStopping the students' labs ...");
    host.close();
    let began = Instant::now();
    while host.lock().desks.iter().any(|desk| desk.is_on) && began.elapsed() < CLOSE_TIMEOUT {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    update_books(host, collected, is_rehearsal).await;

    let state = host.lock();
    let unfinished = state.saved.enrolled().filter(|(number, _)| !state.is_settled(*number)).count();
    match state.exam.as_ref().and(state.saved.timer.elapsed_ms) {
        _ if is_rehearsal => eprintln!("The rehearsal is over, and nothing of it is kept."),
        Some(_) if unfinished > 0 => eprintln!(
            "The exam isn't over for {}. Their clocks stand still until you run the same command again.",
            lab::count(unfinished, "student")
        ),
        Some(_) => eprintln!("The exam is over. Run `swarmlab mark` in its folder."),
        None => eprintln!("The class is closed. Run the same command again, and the same links lead to the same work."),
    }
    let unsaved = ["store", "gradebook"].iter().find_map(|source| state.problems.get(source));
    unsaved.map_or(Ok(()), |problem| Err(CliError::usage(problem.clone())))
}
