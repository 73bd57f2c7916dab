/** `publish` and `get` on machines without a data directory. */
import { once } from 'node:events'
import { join } from 'node:path'
import { type RunOptions, runCli, spawnCli } from './processes.js'
import { eventually, tempDir } from './temp.js'

/** On a LAN, the defaults apply. Elsewhere, nothing may leave loopback. */
function withoutDataDir({ prefix, env, ...options }: RunOptions): RunOptions {
  const network: Record<string, string> = prefix
    ? { DPS_NETWORK_MDNS: 'true' }
    : { DPS_NETWORK_LISTEN: '/ip4/127.0.0.1/tcp/0' }
  const own = { DPS_PATH: join(tempDir(), 'none'), ...network }
  return { ...options, ...(prefix && { prefix }), env: { ...own, ...env } }
}

/** Runs a command to its end. */
export function runTemporary(args: readonly string[], options: RunOptions = {}) {
  return runCli(args, withoutDataDir(options))
}

/** Starts a command, and collects its output. */
export function spawnTemporary(
  args: readonly string[],
  options: RunOptions & { nodeFlags?: readonly string[] } = {},
) {
  const child = spawnCli(args, withoutDataDir(options))
  const exited = once(child, 'close').then(([code]) => code as number | null)
  const running = {
    stdout: '',
    stderr: '',
    stdin: child.stdin!,
    pid: child.pid!,
    exited,
    /** Presses Ctrl-C. @returns the exit code */
    interrupt() {
      child.kill('SIGINT')
      return exited
    },
  }
  for (const name of ['stdout', 'stderr'] as const)
    child[name]!.on('data', (bytes) => (running[name] += bytes))
  return running
}

/** Starts `publish` as a temporary peer, and resolves when it serves. */
export async function publishTemporarily(args: readonly string[], options: RunOptions = {}) {
  const running = spawnTemporary(['publish', ...args], options)
  const ticket = await eventually('a ticket', () => {
    if (!running.stderr.includes('Ctrl-C')) throw new Error(running.stderr)
    return /^ticket (\S+)\n/m.exec(running.stdout + running.stderr)?.[1]
  })
  return Object.assign(running, { ticket })
}
