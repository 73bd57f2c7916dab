import { delay } from '../base/index.js'

/** The inspector's task doesn't keep the process alive, so a timer does until the task has begun. */
const BEGIN_MS = 100

/**
 * Collects garbage, and moves the remaining objects together, so that V8 can return half-empty pages to the system. An
 * ordinary collection moves only a few megabytes. Stops the process for about 4 ms for each megabyte of live objects.
 * Opens no port, and does nothing in a build of Node.js without the inspector.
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
