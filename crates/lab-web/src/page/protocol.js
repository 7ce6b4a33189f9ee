// The types of what the server publishes. The Rust modules named below define them.

/**
 * @typedef {object} Target A lab: a chapter of the book, or an exercise of a handout (message.rs).
 * @property {string} chapter
 * @property {string} [handout]
 * @property {string} [exercise]
 * @property {boolean} [instead] Whether the reader has agreed to stop another lab.
 *
 * @typedef {Partial<Target> & { state: "on" | "off" | "preparing", title?: string, nodes?: string[] }} Lab
 * @typedef {"open" | "done" | "skipped" | "passed by"} StepState
 * @typedef {{ explanation: string[], images: string[] }} Unavailable Why this machine can't run a step.
 * @typedef {object} Score What the learner did in a chapter.
 * @property {"sitting" | "step"} unit
 * @property {number} finished
 * @property {number} required
 * @property {Record<string, "open" | "helped" | "done">} sittings By number.
 * @property {number} earned
 * @property {number} points
 *
 * @typedef {Score & {
 *   chapter: string, steps: Record<string, StepState>, hints: Record<string, number>, last: string | null,
 *   undone: string[], replayed: string[], helped: string[],
 *   upcoming: string | null, optional: Record<string, Unavailable>, headline: string, canPull: boolean,
 *   ending: { summary: string[], next: { id: string, title: string } | null } | null,
 * }} Progress One chapter (course.rs).
 *
 * @typedef {object} Course The whole book (course.rs).
 * @property {Record<string, Score | null>} chapters Null for a chapter that hasn't been started.
 * @property {{ after: string | null, next: { chapter: string, title: string, step: string, number: number } | null } | null} resume
 *   The sitting that the learner has just left, and the next step in the book's order.
 *
 * @typedef {object} Run A command that was run from the text (steps.rs).
 * @property {boolean} runs
 * @property {string} text
 * @property {boolean} [cut] Whether earlier output was dropped.
 * @property {number} [code]
 * @property {boolean} [stopped]
 * @property {boolean} [typed] Whether it ran in the node's terminal.
 * @property {boolean} [diverted] Whether it was meant to, but couldn't.
 * @property {boolean} [expected] Whether it exited as it does in the book.
 *
 * @typedef {object} Latest What is wrong with a step (latest.rs).
 * @property {{ headline: string, differences: string[] }} mismatch
 * @property {boolean} isTooEarly Whether waiting may help.
 * @property {Check[]} checks
 *
 * @typedef {{ status: "pass" | "fail" | "skip" | "error" | "untried", why: string | null }} Check
 * @typedef {{ checks: Check[], busy: string | null }} Checks
 * @typedef {{ is: "solved" | "unsolved" | "needs-set-up", text: string, checks: Check[] }} Verdict
 * @typedef {{ number: number, name: string, ended: boolean }} TerminalInfo
 *
 * @typedef {string} Markup HTML that homework/text.rs has made safe.
 *
 * @typedef {object} Exercise An exercise of a handout (homework/view.rs).
 * @property {string} id
 * @property {string} chapter
 * @property {string} step
 * @property {Markup} title
 * @property {string} points
 * @property {Markup} task
 * @property {Markup[]} checks
 * @property {Markup[]} hints The ones that the student has taken.
 * @property {number} hintsLeft
 * @property {boolean} started
 * @property {boolean} solved
 * @property {string | null} waitsFor The title of an earlier part that has to be solved first.
 * @property {string[]} unrecorded What the grader can't repeat of the latest attempt.
 * @property {Unavailable | null} unavailable
 *
 * @typedef {object} Handout
 * @property {string} key
 * @property {string} title
 * @property {Markup} text
 * @property {string | null} due
 * @property {string | null} lateRule
 * @property {string | null} student
 * @property {number} hintCost In percent of an exercise's points.
 * @property {string | null} current The exercise that was opened last.
 * @property {string} revision Changes whenever more work is recorded.
 * @property {Exercise[]} exercises
 * @property {{ id: string, prompt: Markup, answer: string }[]} [questions] The written questions, and any message to the teacher.
 *
 * @typedef {object} Incident The latest incident (practice.rs).
 * @property {string} chapter
 * @property {string} step
 * @property {string} code
 * @property {number} level
 * @property {Markup} ticket
 * @property {Markup} brief
 * @property {Markup[]} checks
 * @property {Markup[]} hints The ones that the learner has taken.
 * @property {number} hintsLeft
 * @property {Markup | null} debrief Null until it's over.
 * @property {string[]} sittings The numbers of those that teach its causes, once it's over.
 *
 * @typedef {object} Practice
 * @property {Incident | null} incident
 * @property {string} headline
 * @property {{ name: string, causes: number, met: { title: string, alone: boolean, due: string | null, code: string }[] }[]} areas
 *
 * @typedef {object} Answer What `swarmlab submit` packed for one exercise (`lab_learner::submit::report`).
 * @property {string} exercise
 * @property {number | null} attempt
 * @property {number} attempts
 * @property {{ node: string, line: string, output: string }[]} commands
 * @property {{ words: string, status: Exclude<Check["status"], "untried">, seen: string | null }[]} checks
 * @property {string[]} warnings
 *
 * @typedef {{ file: string, answers: Answer[], warnings: string[] }} Report
 * @typedef {{ handout: string, revision: string, report: Report | null }} HandIn The report is null during the replay.
 *
 * @typedef {{ chapters: object, files: object, left_out: string[] }} Work What can be exported (`lab_learner::work`).
 *
 * @typedef {object} Seat The student's seat in a hosted class (seat/mod.rs).
 * @property {string} name
 * @property {boolean} isWatched
 * @property {{ secondsLeft: number, recorded: string[] } | null} exam With the exercises that have been judged.
 *
 * @typedef {{
 *   lab?: Lab, activity?: string, progress?: Progress, course?: Course, terminals?: TerminalInfo[], trouble?: string,
 *   picture?: import("./picture/view.js").Picture,
 *   handouts?: { key: string, title: string }[], handout?: Handout | { key: string, error: string }, handIn?: HandIn,
 *   practice?: Practice | { error: string }, orders?: { confirmed: number, failed: number },
 *   class?: { title: string, name: string, handUp: boolean }, seat?: Seat, paused?: string,
 *   [run: `run:${string}`]: Run | undefined,
 *   [latest: `latest:${string}`]: Latest | undefined,
 *   [notes: `notes:${string}`]: string[] | undefined,
 *   [checks: `checks:${string}`]: Checks | undefined,
 * }} Board
 */

export {};
