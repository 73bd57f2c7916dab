/** Sets the garbage collector for commands that move many bytes. */

/**
 * The buffers of a transfer begin one collection after the other, and marking in steps then takes a third of the processor
 * time. Only a node, which must answer Raft in time, needs short pauses.
 */
export async function collectGarbageAtOnce(): Promise<void> {
  const { setFlagsFromString } = await import('node:v8')
  setFlagsFromString('--no-incremental-marking')
}
