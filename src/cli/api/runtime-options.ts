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
 * @returns false if the options were not applied, as with Node.js 20 on macOS
 */
export async function applyRuntimeOptions(
  launchEnv: NodeJS.ProcessEnv,
  options: RuntimeOptions,
): Promise<boolean> {
  const flags = flagsOf(options)
  if (launchEnv.NODE_OPTIONS?.startsWith(flags)) {
    // The user's programs, such as an alert command, must not inherit our limits.
    process.env.NODE_OPTIONS = launchEnv.NODE_OPTIONS.slice(flags.length)
    return true
  }
  // A process manager would lose its IPC channel.
  if (process.send !== undefined) return false
  const script = isSingleExecutable() ? [] : [...process.execArgv, process.argv[1]!]
  const args = [...script, ...process.argv.slice(2)]
  const env = runtimeEnvironment(launchEnv, options)
  if (process.platform !== 'win32') {
    const execve = await findExecve()
    execve?.(process.execPath, [process.argv0, ...args], env)
  } else if (options.heapBytes > 0) {
    // Windows has no execve, and a waiting parent takes memory too. Ctrl-C reaches the child, and it dies with its parent.
    const { spawnSync } = await import('node:child_process')
    const child = spawnSync(process.execPath, args, { argv0: process.argv0, env, stdio: 'inherit' })
    if (child.error === undefined) process.exit(child.status ?? 1)
  }
  return false
}
