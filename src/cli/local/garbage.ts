/** Tunes V8's garbage collector for a command. Unlike the options in `runtime-options.ts`, these can change at run time. */
import { isMemoryTight } from '../../base/index.js'

/**
 * Makes V8 mark the heap in one pause. The buffers of a transfer begin one collection after the other, and incremental
 * marking then takes a third of the CPU time. Only a node, which must answer Raft in time, needs short pauses.
 */
export async function collectGarbageAtOnce(): Promise<void> {
  const { setFlagsFromString } = await import('node:v8')
  setFlagsFromString('--no-incremental-marking')
}

/** If the memory budget is tight, makes V8 collect sooner and compact more, at a cost in speed. */
export async function keepHeapSmallIfTight(): Promise<void> {
  if (!isMemoryTight()) return
  const { setFlagsFromString } = await import('node:v8')
  setFlagsFromString('--heap-growing-percent=25')
  setFlagsFromString('--optimize-for-size')
}
