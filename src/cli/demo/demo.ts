/** The `demo` command, which shows a tour on temporary peers and then leaves them to the user. */

import { commandIn, delay, isAlive } from '../../base/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { pathWord } from '../output/errors.js'
import { count } from '../output/format.js'
import { Sandbox } from './sandbox.js'
import { tour } from './tour.js'

const PEERS = 3
const POLL_MS = 500

/**
 * Implements `demo`: runs the tour, keeps its peers running until Ctrl-C unless `--exit` is given,
 * and then deletes all of their data.
 */
export const demo: CliCommand = async (context, _args, options) => {
  const { signal } = context
  const sandbox = await Sandbox.create(context, (options.nodes as number | undefined) ?? PEERS)
  context.onClose(() => sandbox.remove())
  // Closing the terminal must delete the files too.
  if (process.platform !== 'win32') process.once('SIGHUP', () => process.kill(process.pid))
  await tour(sandbox)
  if (options.exit === true) return
  // Ctrl-C is the normal way to exit. The demo also ends when the user has stopped all peers.
  await untilPeersExit(sandbox, () => announce(context, sandbox), signal)
}

type SandboxPeers = Pick<Sandbox, 'peers' | 'pidOf'>

/**
 * Waits until the processes of all peers have exited, or the signal is aborted.
 *
 * @param onWatching is called once their process ids are known
 */
export async function untilPeersExit(
  sandbox: SandboxPeers,
  onWatching: () => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  let pids = await livingPeers(sandbox, [])
  await onWatching()
  while (!signal.aborted && pids.length > 0) {
    await delay(POLL_MS, { signal }).catch(() => {})
    pids = await livingPeers(sandbox, pids)
  }
}

/** Returns the process ids of the peers. One that has released its data directory may be exiting. */
async function livingPeers(sandbox: SandboxPeers, earlier: readonly number[]): Promise<number[]> {
  const running = await Promise.all(sandbox.peers.map((peer) => sandbox.pidOf(peer)))
  return [...new Set([...earlier.filter(isAlive), ...running.filter((pid) => pid !== undefined)])]
}

async function announce(context: CommandContext, sandbox: Sandbox): Promise<void> {
  const { folder, peers } = sandbox
  const [first, last] = [peers[0]!, peers.at(-1)!]
  const { url: login } = await sandbox.query<{ url: string }>(first, ['web', '--print'])
  if (context.json) {
    const nodes = []
    for (const peer of peers) {
      const { peerId } = await sandbox.query<{ peerId: string }>(peer, ['id'])
      nodes.push({ ...peer, peerId, api: sandbox.apiOf(peer) })
    }
    context.value({ event: 'ready', folder, nodes, login })
    return
  }
  const on = ({ dataDir }: typeof first, words: string) =>
    commandIn({ program: context.io.program, nodeFlag: ` --data-dir ${pathWord(dataDir)}` }, words)
  const lines = [
    '',
    `The ${count(peers.length, 'peer')} are still running. This address logs you in to their drive, once:`,
    `  ${context.bold(login)}`,
    '',
    'Try in another terminal:',
    `  echo hello | ${on(first, 'put - /hello.txt')}`,
    `  ${on(last, 'cat /hello.txt')}`,
    `  ${on(last, 'web')}`,
    '',
    'Press Ctrl-C to stop the peers and delete their files.',
  ]
  for (const line of lines) context.line(line)
}
