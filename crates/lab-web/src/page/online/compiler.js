// Tunes v86's compiler, which translates frequently used pages of the machine's code to WebAssembly modules.

/** The compiler's setting for the number of pages that it compiles together. */
const JIT_MAX_PAGES = 1;
/** v86 discards all modules when it needs its 900th, and the machine is then slow until it has compiled them again. */
const MAX_MODULES = 895;
/** The modules that were compiled first hold the most frequently used code, so they stay. */
const KEPT_MODULES = 350;
const PAGE_SHIFT = 12;

/**
 * Makes the compiler work in small pieces, and discard them one at a time.
 * @param {any} cpu
 */
export function tuneCompiler(cpu) {
  const { codegen_finalize_finished: addModule, jit_clear_func: removeModule } = cpu;
  /** @type {Map<number, number>} Each module's physical page by its slot, oldest first. */
  const pages = new Map();

  // Most code in a lab runs for the first time, and small pieces are compiled sooner.
  cpu.wm.exports.set_jit_config(JIT_MAX_PAGES, 1);

  cpu.jit_clear_func = (/** @type {number} */ slot) => {
    pages.delete(slot);
    removeModule.call(cpu, slot);
  };

  cpu.codegen_finalize_finished = (/** @type {number} */ slot, /** @type {number} */ address, /** @type {number} */ flags) => {
    pages.set(slot, address >>> PAGE_SHIFT);
    addModule(slot, address, flags);
    if (pages.size > MAX_MODULES) {
      cpu.wm.exports.jit_dirty_page([...pages.values()][KEPT_MODULES]);
    }
  };
}
