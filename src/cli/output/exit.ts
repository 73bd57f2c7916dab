/** Ends the process without the deadlock that `process.exit` can run into. */
import { runInNewContext } from 'node:vm'
import { isMemoryTight } from '../../base/index.js'

/** A command that has run for less time is far from its heap's limit, and a collection would noticeably delay it. */
const SHORT_COMMAND_SECONDS = 5

/**
 * Exits with the given code, even if sockets are still open.
 *
 * `process.exit` joins V8's compiler threads. If one of them is waiting for a garbage collection, which only the main
 * thread can run, both wait forever (nodejs/node#54918, seen with Node.js 24.23). A full collection after all other
 * `exit` listeners releases such a thread, and leaves enough free heap for the jobs that are still running.
 */
export function exitProcess(code: number): never {
  if (isMemoryTight() || process.uptime() > SHORT_COMMAND_SECONDS)
    process.once('exit', () => runInNewContext('globalThis.gc?.()'))
  process.exit(code)
}
