/**
 * Tunes V8's garbage collector for a command. Unlike the options in `runtime-options.ts`, these
 * flags can be changed at run time.
 */
import { isMemoryTight } from '../../base/index.js'

/**
 * Disables incremental marking, so that V8 marks the heap in a single pause. During a transfer,
 * buffer allocations trigger back-to-back collections, and incremental marking then takes a third
 * of the CPU time. Only a node needs short pauses, because it must respond to Raft messages in
 * time.
 */
export async function disableIncrementalMarking(): Promise<void> {
  const { setFlagsFromString } = await import('node:v8')
  setFlagsFromString('--no-incremental-marking')
}

/**
 * Makes V8 collect garbage sooner, compact more and compile less if the memory budget is tight, at
 * some cost in speed.
 */
export async function keepHeapSmallIfTight(): Promise<void> {
  if (!isMemoryTight()) return
  const { setFlagsFromString } = await import('node:v8')
  setFlagsFromString('--heap-growing-percent=25')
  setFlagsFromString('--optimize-for-size')
  // The two intermediate compilers emit machine code for every function that is merely warm. Hot
  // functions are still optimized.
  setFlagsFromString('--no-sparkplug')
  setFlagsFromString('--no-maglev')
}
