/** `start` runs a node until a signal or `dps-node stop` ends it. */
import { DpsError, raceSignal } from '../../base/index.js'
import { packageVersion, type Settings } from '../../config/index.js'
import { findRunningNode } from '../api/node-process.js'
import type { CliCommand, Session } from '../api/session.js'
import { EXIT_INTERRUPTED, StopError, tilde } from '../output/errors.js'
import { ensureDataDir } from './init.js'

export const start: CliCommand = async (session) => {
  const { settings, signal } = session
  // The output may go to a file on a full disk, and the node is needed to make room there.
  session.out.isEssential = false
  checkMode(settings)
  if ((await findRunningNode(settings.dataDir)) !== undefined) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      `a node is running on ${tilde(settings.dataDir)} already`,
      { exitCode: 11, hint: 'stop it with: dps-node stop, or choose another with: --data-dir DIR' },
    )
  }
  await ensureDataDir(settings)
  const { createNode } = await import('../../node/index.js')
  const node = await createNode(settings)
  try {
    // A signal doesn't interrupt the start, because a half started node can't be stopped cleanly.
    await node.start()
  } catch (error) {
    await node.stop().catch(() => {})
    throw error
  }
  let code = EXIT_INTERRUPTED
  try {
    if (!signal.aborted) {
      announceReady(session, node)
      // `bin/load.cjs` then keeps the compiled code for the next start.
      process.emit('dps-node-ready' as 'exit', 0)
      code = 0
      await raceSignal(node.stopped, signal)
    }
  } catch (error) {
    // A signal is the normal end of a node. The caller reports all other errors.
    if (!signal.aborted) throw error
  } finally {
    await node.stop().catch((error) => {
      throw new StopError(error)
    })
  }
  return code
}

interface ReadyNode {
  peerId: string
  addrs(): string[]
  api: { url: string }
  createLogin(): string
}

function announceReady(session: Session, node: ReadyNode): void {
  const { peerId } = node
  const addrs = node.addrs()
  if (session.json) {
    session.value({ event: 'ready', peerId, addrs, api: node.api.url })
    return
  }
  session.line(`dps-node ${packageVersion()}`)
  session.line(`Peer ID    ${peerId}`)
  for (const addr of addrs) session.line(`Listening  ${addr}`)
  session.line(`API        ${node.api.url}`)
  const join = joinAddress(addrs)
  if (join !== undefined) session.line(`Join with  npx dps-node --bootstrap ${join}`)
  // The address contains a login code. It is printed only on a terminal, because a pipe may lead to a log
  // file.
  if (session.out.isTTY) session.line(`Web        ${node.createLogin()}`)
  session.line('Daemon is ready')
}

/** Returns the address that is most likely to work from another machine. */
export function joinAddress(addrs: readonly string[]): string | undefined {
  const rank = (addr: string) => {
    if (/^\/(ip4\/127\.|ip6\/::1\/)/.test(addr)) return 3
    if (/^\/(ip4\/169\.254\.|ip6\/fe80:)/i.test(addr)) return 2
    return addr.startsWith('/ip6/') ? 1 : 0
  }
  // Every node speaks TCP, but only some speak QUIC.
  const tcp = addrs.filter((addr) => addr.includes('/tcp/'))
  return [...(tcp.length > 0 ? tcp : addrs)].sort((a, b) => rank(a) - rank(b))[0]
}

/** @throws FAILED_PRECONDITION if other settings don't fit the mode */
export function checkMode({ node: { mode, zone } }: Settings): void {
  if (mode !== 'cloud' || zone !== '') return
  throw new DpsError('FAILED_PRECONDITION', 'the mode cloud needs the zone of this machine', {
    hint: 'set it with: dps-node config set node.zone ZONE',
  })
}
