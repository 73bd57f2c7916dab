/**
 * The memory options of V8 and glibc for the processes that run for a long time. Both read them only when a process
 * starts, so child processes get them in their environment, and `start` executes itself again with them. That works in
 * the same way for the executable, for npm and for a service. See docs/decisions/0110-memory-budget.md.
 */
import { isSingleExecutable } from '../../base/index.js'
import { findExecve } from '../../observability/index.js'

const MIB = 2 ** 20
/** V8's young generation is two semi-spaces, and as much as a third for large objects. */
const SEMI_SPACES = 3

/** Marks the restarted process, and holds the flags that were added to its `NODE_OPTIONS`. */
const ADDED_FLAGS_VARIABLE = '_DPS_ADDED_FLAGS'

export interface RuntimeOptions {
  /** The largest size of one semi-space, in whole MiB. Node.js 24 would let each grow to 64 MiB. */
  semiSpaceBytes: number
  /** The largest size of the whole JavaScript heap. The process aborts if it needs more. 0 leaves it to V8. */
  heapBytes: number
}

/** Returns the environment for a process with these options. Flags that the user has set in `NODE_OPTIONS` take precedence. */
export function runtimeEnvironment(
  env: NodeJS.ProcessEnv,
  options: RuntimeOptions,
): NodeJS.ProcessEnv {
  return {
    ...env,
    NODE_OPTIONS: flagsOf(options) + (env.NODE_OPTIONS ?? ''),
    // By default, glibc gives threads heaps of their own, and `malloc_trim` doesn't shrink the ends of those.
    MALLOC_ARENA_MAX: '1',
  }
}

function flagsOf({ semiSpaceBytes, heapBytes }: RuntimeOptions): string {
  const oldSpaceMib = Math.floor((heapBytes - SEMI_SPACES * semiSpaceBytes) / MIB)
  const heapFlag = heapBytes > 0 ? `--max-old-space-size=${oldSpaceMib} ` : ''
  return `--max-semi-space-size=${semiSpaceBytes / MIB} ${heapFlag}`
}

/**
 * Makes this process run with the options. Unless it has them already, it executes its command line again under the
 * same process id, so this call doesn't return. Call it before the command has printed or changed anything.
 *
 * @param launchEnv the environment with which the process was started
 * @param signal aborted by a stop signal, which the restarted process wouldn't know of
 * @returns false if the options were not applied, as with Node.js 20 on macOS
 */
export async function applyRuntimeOptions(
  launchEnv: NodeJS.ProcessEnv,
  options: RuntimeOptions,
  signal: AbortSignal,
): Promise<boolean> {
  const addedFlags = launchEnv[ADDED_FLAGS_VARIABLE]
  if (addedFlags !== undefined) {
    // The programs that the node starts must not inherit its limits.
    delete process.env[ADDED_FLAGS_VARIABLE]
    process.env.NODE_OPTIONS = (launchEnv.NODE_OPTIONS ?? '').replace(addedFlags, '')
    return true
  }
  // A process manager would lose its IPC channel, and the options of a dynamic loader are unknown.
  if (process.send !== undefined || /\/ld[-.][^/]*$/.test(process.execPath)) return false
  const script = isSingleExecutable() ? [] : [...process.execArgv, process.argv[1]!]
  const args = [...script, ...process.argv.slice(2)]
  const env = {
    ...runtimeEnvironment(launchEnv, options),
    [ADDED_FLAGS_VARIABLE]: flagsOf(options),
  }
  if (process.platform !== 'win32') await replaceProcess(args, env, signal)
  // A waiting parent takes memory too, so it is only worth it for a limit.
  else if (options.heapBytes > 0) await runAsChild(args, env, signal)
  return false
}

/** Returns only if the process can't be replaced, or was asked to stop. */
async function replaceProcess(args: string[], env: NodeJS.ProcessEnv, signal: AbortSignal) {
  const execve = await findExecve()
  await deliverSignals()
  if (execve === undefined || signal.aborted) return
  // A signal that a handler catches from now on would be lost. Without one, it ends the process.
  const handlers = (['SIGINT', 'SIGTERM'] as const).map((name) => ({
    name,
    all: process.listeners(name),
  }))
  for (const { name } of handlers) process.removeAllListeners(name)
  execve(process.execPath, [process.argv0, ...args], env)
  for (const { name, all } of handlers) for (const handler of all) process.on(name, handler)
}

/** Stands in for `execve` on Windows. Ctrl-C reaches the child too, and it dies with its parent. */
async function runAsChild(args: string[], env: NodeJS.ProcessEnv, signal: AbortSignal) {
  const { spawnSync } = await import('node:child_process')
  await deliverSignals()
  if (signal.aborted) return
  const child = spawnSync(process.execPath, args, { argv0: process.argv0, env, stdio: 'inherit' })
  if (child.error === undefined) process.exit(child.status ?? 1)
}

/** Waits for a whole turn of the event loop, in which the handlers of pending signals run. */
function deliverSignals(): Promise<void> {
  return new Promise((resolve) => setImmediate(() => setImmediate(resolve)))
}
