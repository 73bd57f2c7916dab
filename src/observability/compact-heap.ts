import { delay } from '../base/index.js'

/**
 * Time, in milliseconds, for which a timer keeps the process alive while the inspector starts the
 * garbage collection. The pending inspector call alone doesn't prevent the process from exiting.
 */
const BEGIN_MS = 100

/**
 * Runs a compacting garbage collection, so that V8 can return partly empty pages to the operating
 * system. An ordinary collection moves only a few megabytes. This pauses the process for about 4 ms
 * per megabyte of live objects. It uses the inspector without opening a port, and does nothing if
 * Node.js was built without one.
 */
export async function compactHeap(): Promise<void> {
  if (!process.features.inspector) return
  const { Session } = await import('node:inspector/promises')
  const session = new Session()
  session.connect()
  try {
    await Promise.all([session.post('HeapProfiler.collectGarbage'), delay(BEGIN_MS)])
  } finally {
    session.disconnect()
  }
}
