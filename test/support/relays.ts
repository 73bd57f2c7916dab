/** Relays in real processes. */
import { jsonLines, type RunOptions, runCli } from './processes.js'
import { eventually, tempDir } from './temp.js'
import { spawnTemporary } from './temporary-peers.js'
import { freePort } from './test-cluster.js'

/** Starts `relay serve`, and resolves when it is ready. */
export async function spawnRelay(options: Pick<RunOptions, 'prefix' | 'env'> = {}) {
  const dataDir = tempDir('dps-relay-')
  const listen = options.prefix ? '/ip4/0.0.0.0/tcp/4101' : `/ip4/127.0.0.1/tcp/${await freePort()}`
  const words = ['relay', 'serve', '--json', '--listen', listen, '--data-dir', dataDir]
  const running = spawnTemporary(words, options)
  await eventually('the relay is ready', () => {
    if (!running.stdout.includes('"ready"')) throw new Error(running.stderr)
    return true
  })
  const run = (...args: string[]) => runCli(['relay', ...args, '--data-dir', dataDir], options)
  return Object.assign(running, {
    dataDir,
    listen,
    run,
    /** Returns a code, and the relay's name. */
    async invite(...args: string[]) {
      const { stdout, stderr } = await run('invite', '--json', ...args)
      const [invited] = jsonLines<{ code: string; relay: string }>(stdout)
      if (invited === undefined) throw new Error(stderr)
      return invited
    },
  })
}

/** Returns the ticket in the output of `publish`. */
export function ticketIn({ stdout }: { stdout: string }): string {
  return /^ticket (\S+)$/m.exec(stdout)![1]!
}
