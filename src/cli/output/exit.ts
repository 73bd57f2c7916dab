/** Exits the process while avoiding a deadlock in `process.exit`. */
import { runInNewContext } from 'node:vm'
import { isMemoryTight } from '../../base/index.js'

/**
 * Minimum run time, in seconds, after which a command runs a final garbage collection before
 * exiting. Shorter commands are far from their heap limit, and a collection would delay them
 * noticeably.
 */
const SHORT_COMMAND_SECONDS = 1

/**
 * Exits with the given code, even if sockets are still open.
 *
 * `process.exit` joins V8's compiler threads. If one of them is waiting for a garbage collection,
 * which only the main thread can run, both wait forever (nodejs/node#54918, seen with Node.js
 * 24.23). A full collection after all other `exit` listeners releases such a thread, and leaves
 * enough free heap for the jobs that are still running.
 */
export function exitProcess(code: number): never {
  if (isMemoryTight() || process.uptime() > SHORT_COMMAND_SECONDS)
    process.once('exit', () => runInNewContext('globalThis.gc?.()'))
  process.exit(code)
}
