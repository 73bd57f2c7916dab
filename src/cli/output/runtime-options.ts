/**
 * Memory options of V8 and glibc for long-running processes. Both read their options only at
 * process startup, so child processes receive them in their environment, and `start` re-executes
 * itself with them. This works the same way for the executable, for npm and for a service. See
 * docs/decisions/0110-memory-budget.md.
 */
import { isSingleExecutable } from '../../base/index.js'
import { findExecve } from '../../observability/index.js'

const MIB = 2 ** 20
/**
 * Size of V8's young generation as a multiple of the semi-space size: two semi-spaces, plus a large
 * object space of the same size.
 */
const SEMI_SPACES = 3

/**
 * The environment variable that marks a re-executed process. It holds the flags that were added to
 * its `NODE_OPTIONS`.
 */
const ADDED_FLAGS_VARIABLE = '_DPS_ADDED_FLAGS'

export interface RuntimeOptions {
  /**
   * Maximum size of one semi-space, in bytes. It must be a multiple of 1 MiB. By default, Node.js
   * 24 lets each grow to 64 MiB.
   */
  semiSpaceBytes: number
  /**
   * Maximum size of the whole JavaScript heap, in bytes, or 0 for V8's default. The process aborts
   * if it needs more.
   */
  heapBytes: number
  /**
   * Whether V8 lets buffers grow in proportion to the live data before it runs a full collection.
   * This saves CPU time during transfers, and raises their peak memory use. Only Node.js 24
   * supports it.
   * @default false
   */
  defersGc?: boolean
}

/**
 * Returns the environment for a process with these options. Flags that the user has set in
 * `NODE_OPTIONS` take precedence.
 */
export function runtimeEnvironment(
  env: NodeJS.ProcessEnv,
  options: RuntimeOptions,
): NodeJS.ProcessEnv {
  return {
    ...env,
    NODE_OPTIONS: flagsOf(options) + (env.NODE_OPTIONS ?? ''),
    // By default, glibc gives threads their own arenas, which `malloc_trim` doesn't shrink at the
    // top.
    MALLOC_ARENA_MAX: '1',
    // `bin/dps-node.cjs` reads this variable and removes it.
    ...(options.defersGc && { _DPS_DEFER_GC: '1' }),
  }
}

function flagsOf({ semiSpaceBytes, heapBytes }: RuntimeOptions): string {
  const oldSpaceMib = Math.floor((heapBytes - SEMI_SPACES * semiSpaceBytes) / MIB)
  const heapFlag = heapBytes > 0 ? `--max-old-space-size=${oldSpaceMib} ` : ''
  return `--max-semi-space-size=${semiSpaceBytes / MIB} ${heapFlag}`
}

/**
 * Applies the options to this process. Unless it already has them, the process re-executes its
 * command line under the same process id, and this call doesn't return. Call it before the command
 * has printed or changed anything.
 *
 * @param launchEnv the environment that the process was started with
 * @param signal aborted by a stop signal, which cancels the restart because the new process
 *   wouldn't know about it
 * @returns false if the options could not be applied, as with Node.js 20 on macOS
 */
export async function applyRuntimeOptions(
  launchEnv: NodeJS.ProcessEnv,
  options: RuntimeOptions,
  signal: AbortSignal,
): Promise<boolean> {
  const addedFlags = launchEnv[ADDED_FLAGS_VARIABLE]
  if (addedFlags !== undefined) {
    // Programs that the node starts must not inherit its limits.
    delete process.env[ADDED_FLAGS_VARIABLE]
    process.env.NODE_OPTIONS = (launchEnv.NODE_OPTIONS ?? '').replace(addedFlags, '')
    return true
  }
  // Don't re-execute under a process manager, which would lose its IPC channel, or under a dynamic
  // loader, whose options we don't know.
  if (process.send !== undefined || /\/ld[-.][^/]*$/.test(process.execPath)) return false
  const script = isSingleExecutable() ? [] : [...process.execArgv, process.argv[1]!]
  const args = [...script, ...process.argv.slice(2)]
  const env = {
    ...runtimeEnvironment(launchEnv, options),
    [ADDED_FLAGS_VARIABLE]: flagsOf(options),
  }
  if (process.platform !== 'win32') await replaceProcess(args, env, signal)
  // A waiting parent process uses memory too, so it is worthwhile only to enforce a heap limit.
  else if (options.heapBytes > 0) await runAsChild(args, env, signal)
  return false
}

/**
 * Replaces this process using `execve`. Returns only if that isn't possible, or if the process was
 * asked to stop.
 */
async function replaceProcess(args: string[], env: NodeJS.ProcessEnv, signal: AbortSignal) {
  const execve = await findExecve()
  await deliverSignals()
  if (execve === undefined || signal.aborted) return
  // Remove the signal handlers, because a signal caught from now on would be lost. Without a
  // handler, it terminates the process.
  const handlers = (['SIGINT', 'SIGTERM'] as const).map((name) => ({
    name,
    all: process.listeners(name),
  }))
  for (const { name } of handlers) process.removeAllListeners(name)
  execve(process.execPath, [process.argv0, ...args], env)
  for (const { name, all } of handlers) for (const handler of all) process.on(name, handler)
}

/**
 * Emulates `execve` on Windows by running a child process and exiting with its status. The child
 * also receives Ctrl-C, and dies with its parent.
 */
async function runAsChild(args: string[], env: NodeJS.ProcessEnv, signal: AbortSignal) {
  const { spawnSync } = await import('node:child_process')
  await deliverSignals()
  if (signal.aborted) return
  const child = spawnSync(process.execPath, args, { argv0: process.argv0, env, stdio: 'inherit' })
  if (child.error === undefined) process.exit(child.status ?? 1)
}

/** Waits for one full event loop iteration, so that the handlers of pending signals run. */
function deliverSignals(): Promise<void> {
  return new Promise((resolve) => setImmediate(() => setImmediate(resolve)))
}
