// When the emulator has its turns on the page's one thread, and how its time passes. By itself it asks a worker for each turn, once a
// millisecond, and waiting for the answers was a fifth of its time. This takes the place of `yield` in v86's class of that name, at the
// version in book/online/make.

const TURN = 12; // milliseconds of work at once: the page is still drawn for every frame
const DOZES_AFTER = 3000; // milliseconds in which page and machine had nothing to say to each other
const DOZE = 150; // milliseconds by which the machine's timers may be late then: to wake it costs more than what it does
const HARD_WORK = 700; // milliseconds without a pause, which end the doze
const COMPILER_OFF = 0; // a setting of the emulator
const NAP = 1000; // milliseconds after which the machine has not run, but slept
const SPEED = 120000; // instructions in a millisecond of its own time with which a machine keeps up with any chapter's swarm
const SLOWEST = 0.05; // of its clock
const SAMPLE = 200; // milliseconds of work without a pause from which its speed is known
const MAX_LAG = 5000; // milliseconds that a slowed clock may catch up, which is how much too soon a wait can seem to end

let rate = 1; // of the machine's clock to the page's
let lag = 0; // milliseconds that the machine's clock has yet to catch up
let caughtUp = 0; // milliseconds that it has caught up in total

// The time for an emulated machine. It stands still whenever the machine does, since the page is hidden or the computer sleeps, and goes
// slower while the machine has more work than this computer can do for it. Else its nodes would take each other for dead, and their
// new connections and elections would be yet more work.
export function clock() {
  let last = 0;
  let time = 0;
  return () => {
    const now = Performance.prototype.now.call(performance);
    const elapsed = now - last > NAP ? 0 : now - last;
    time += elapsed * rate;
    lag = Math.min(MAX_LAG, lag + elapsed * (1 - rate));
    last = now;
    return time + caughtUp;
  };
}

/**
 * Lets a slowed clock catch up while the machine only waits for a timer. The machine can't tell the difference.
 * @param {number} wait Milliseconds until that timer.
 * @returns {number} Milliseconds that are left to wait.
 */
function catchUp(wait) {
  const skipped = Math.max(0, Math.min(wait, lag));
  lag -= skipped;
  caughtUp += skipped;
  return wait - skipped;
}

// Returns a function that sets the clock's rate after each turn: the page's time, and whether the machine has nothing to do.
function regulator(cpu) {
  let since = performance.now();
  let counted = cpu.instruction_counter[0];
  return (now, idles) => {
    if (idles || now - since >= SAMPLE) {
      const done = (cpu.instruction_counter[0] - counted) >>> 0; // it wraps around
      rate = idles ? 1 : Math.min(1, Math.max(SLOWEST, done / (now - since) / SPEED));
      since = now;
      counted = cpu.instruction_counter[0];
    }
  };
}

// Gives the turns from now on. Returns a function to call whenever something is said.
export function giveTurns(v86) {
  const { cpu } = v86;
  const soon = new MessageChannel(); // unlike a timer, without a shortest delay
  const regulate = regulator(cpu);
  let timer = 0;
  let stirred = performance.now();
  let paused = stirred;
  let compiles = false;
  soon.port1.onmessage = ({ data }) => v86.yield_callback(data);
  v86.unregister_yield();
  v86.unregister_yield = () => {
    window.clearTimeout(timer);
    soon.port1.close();
  };
  v86.yield = (wait, turn) => {
    window.clearTimeout(timer);
    const now = performance.now();
    regulate(now, wait > 0);
    stirred = wait <= 0 && now - paused > HARD_WORK ? now : stirred;
    const dozes = now - stirred > DOZES_AFTER;
    // to compile what a quiet swarm does now and then costs more than to interpret it
    cpu.wm.exports.set_jit_config(COMPILER_OFF, dozes);
    paused = wait > 0 ? now : paused;
    lag = dozes ? 0 : lag;
    wait = catchUp(wait);
    if (wait > 0) {
      timer = window.setTimeout(() => v86.yield_callback(turn), Math.ceil(dozes ? Math.max(wait, DOZE) : wait));
    } else {
      soon.port2.postMessage(turn);
    }
  };
  // The emulator has one piece of code compiled at a time, and hears only between turns that it is done.
  const { main_loop: work, codegen_finalize: compile, codegen_finalize_finished: compiled } = cpu;
  cpu.codegen_finalize = (...piece) => { compiles = true; compile.apply(cpu, piece); };
  cpu.codegen_finalize_finished = (...piece) => { compiles = false; compiled(...piece); };
  cpu.main_loop = () => {
    const end = performance.now() + TURN;
    let wait = work();
    while (wait <= 0 && !compiles && performance.now() < end) {
      wait = work();
    }
    return wait;
  };
  v86.next_tick(0);
  return () => { stirred = performance.now(); };
}
