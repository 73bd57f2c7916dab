/**
 * The entry point of the worker threads of `RunThreads`. It processes runs in the order in which
 * they arrive. The build writes it to `dist/run-worker.js`.
 */
import { on } from 'node:events'
import { parentPort } from 'node:worker_threads'
import { buffersOf, openRun } from '../format/run.js'

for await (const [run] of on(parentPort!, 'message')) {
  const blobs = await openRun(run)
  parentPort!.postMessage(blobs, buffersOf(blobs))
}
