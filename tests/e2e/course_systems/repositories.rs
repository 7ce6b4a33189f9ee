//! Generated jobs fetch the students' repositories, and grade them with the right build.

use super::teacher::{GRADES_COLUMNS, Teacher};
use super::{right, sheet, wrong};

#[test]
fn repositories_are_graded_as_they_were_at_the_deadline() {
    needs!(Namespaces, Program("git"), Program("curl"));
    let teacher = Teacher::new("");
    teacher.write(
        "roster.csv",
        "identifier,github_username,github_id,name\nAda Quill,adaq,1,\nBob Ng,bobn,2,\nCy Reed,cyr,3,\nDee Fox,deef,4,\n",
    );

    commit_on_time_and_late_work(&teacher);

    teacher.run("class fetch hw-{} --out local", 0);
    teacher.run("class ci --for github --shards 2", 0);
    assert!(teacher.read("github/.github/workflows/grade.yml").contains("shard: [1, 2]"));

    // As in a fresh checkout, the program has to be downloaded, and must be the pinned build.
    let prepare = "cp -L github/swarmlab release; rm github/swarmlab; mkdir tmp; PATH=/usr/bin:/bin";
    let export = "export TMPDIR=$PWD/tmp REPOSITORIES=file://$PWD/hw-{} SWARMLAB_URL=file://$PWD/release";
    let stages = "for stage in fetch 'shard 1' 'shard 2' merge; do sh github/grade.sh $stage; done";
    let done = teacher.sh(&format!("{prepare}; {export}; {stages}"));
    assert!(done.code == Some(0) && done.err.contains("no submission from Cy Reed: fatal:"), "{done:?}");
    assert_eq!(teacher.sh("find tmp -name download").out, "");
    // Being late costs Bob and Dee 20%, and Cy has no repository.
    assert_eq!(
        teacher.points_in("github/grades/grades.csv", GRADES_COLUMNS),
        "Ada Quill=5 Bob Ng=4 Cy Reed=0 Dee Fox=4"
    );

    let wrong_build = teacher.sh("PATH=/usr/bin:/bin SWARMLAB_URL=file://$PWD/right.md sh github/grade.sh merge");
    assert!(
        wrong_build.code == Some(2) && wrong_build.err.contains("isn't the build that swarmlab.sha256 pins"),
        "{wrong_build:?}"
    );
    a_job_from_another_architecture_gets_the_runners_release(&teacher);
}

fn a_job_from_another_architecture_gets_the_runners_release(teacher: &Teacher) {
    let (other, elf_machine) = if cfg!(target_arch = "x86_64") { ("aarch64", "267") } else { ("x86_64", "076") };
    teacher.sh(&format!(r"printf '\177ELF%14s\{elf_machine}\000' '' >other"));
    teacher.run("class ci --for github --shards 2 --binary other", 0);
    teacher.run("class ci --for gradescope --binary other", if other == "x86_64" { 0 } else { 2 });
    teacher.sh("rm github/swarmlab; mv release swarmlab-linux-$(uname -m).tar.xz");

    let merge =
        |file: &str| teacher.sh(&format!("PATH=/usr/bin:/bin SWARMLAB_URL=file://{file} sh github/grade.sh merge"));
    let done = merge(&format!("$PWD/swarmlab-linux-{other}.tar.xz"));
    assert_eq!(done.code, Some(0), "{done:?}");
    assert_eq!(merge("/bin/true").code, Some(2));
}

fn commit_on_time_and_late_work(teacher: &Teacher) {
    teacher.write("right.md", right());
    teacher.write("wrong.md", wrong());
    teacher.write("uses-file.md", sheet("", "$(cat ./tea.txt)"));
    teacher.write("tea.txt", "green");
    // Usage: commit REPOSITORY SOURCE DESTINATION DAY. The deadline is on day 05. Ada solves it in time, and breaks
    // her sheet weeks later. Bob is wrong at first, and right one day late. Dee adds a forgotten file as late.
    let made = teacher.sh(
        "commit() { git init -q $1; cp $2 $1/$3; git -C $1 add .; GIT_COMMITTER_DATE=2026-10-$4T01:00:00Z git -C $1 -c user.name=a -c user.email=a@b commit -qm x; }
         commit hw-adaq right.md sheet.md 05; commit hw-adaq wrong.md README.md 20; commit hw-adaq wrong.md sheet.md 21
         commit hw-bobn wrong.md sheet.md 05; commit hw-bobn right.md sheet.md 06; commit hw-bobn wrong.md README.md 20
         commit hw-deef uses-file.md sheet.md 05; commit hw-deef tea.txt tea.txt 06",
    );
    assert_eq!(made.code, Some(0), "{made:?}");
}
