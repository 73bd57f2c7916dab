/**
 * Implements `publish` without a node. A temporary peer serves the files in place until the user
 * presses Ctrl-C.
 */
import { once } from 'node:events'
import { toDpsError } from '../../base/index.js'
import { parseCid, readableName } from '../../content/index.js'
import { asReceived } from '../../gateway/index.js'
import type { PublishOptions } from '../../ingest/index.js'
import type { Host } from '../../network/index.js'
import type { CommandContext } from '../api/context.js'
import { displayPath } from '../local/get-place.js'
import type { PathSource } from '../local/sources.js'
import { count, humanBytes, shown } from '../output/format.js'
import type { PublishReport } from './publish-report.js'
import { createTemporaryPeer } from './temporary-peer.js'

const REDRAW_MS = 250

export interface ServeInit {
  sources: readonly PathSource[]
  options: PublishOptions & { recursive: boolean }
  report: PublishReport
  /**
   * The name to store in the tickets.
   * @default the name of each file or folder
   */
  name: string | undefined
}

/**
 * Hashes the sources, prints their tickets, and serves them until the command is interrupted.
 * Returns the exit code.
 */
export async function serve(context: CommandContext, init: ServeInit): Promise<number> {
  const { sources, options, report } = init
  const { signal } = context
  const onServed = (bytes: number, peerId: string) => fetchers.served(bytes, peerId)
  const peer = await createTemporaryPeer(context, { role: 'publisher', onServed })
  const fetchers = new Fetchers(context, peer.host)
  await peer.start()
  const hasher = peer.hasher()
  context.onClose(() => hasher.close())
  context.progress.start('hashing')
  for await (const event of hasher.paths(sources, options, signal))
    report.process(asReceived(event))
  await hasher.close()
  for (const [at, { cid }] of report.roots.entries())
    await peer.serve(parseCid(cid), sources[at]!.path, (path, error) => warn(context, path, error))
  await report.printTickets({ peerId: peer.host.peerId, addrs: peer.host.addrs() }, init.name, true)
  const code = report.finish()
  context.noteAsIs(
    'note: this is a temporary peer. It stores nothing, and serves your files from their current location until you press Ctrl-C',
  )
  const redrawing = setInterval(() => fetchers.draw(), REDRAW_MS)
  if (!signal.aborted) await once(signal, 'abort')
  clearInterval(redrawing)
  fetchers.finish()
  return code
}

function warn(context: CommandContext, path: string, error: unknown): void {
  const name = readableName(displayPath(context.io.cwd, path))
  const what =
    error === undefined
      ? 'has been changed or removed since it was published'
      : `can't be read (${toDpsError(error).message})`
  context.noteAsIs(`warning: ${name} ${what}, so it can't be fetched. Publish it again`)
}

/**
 * Reports which peers are downloading from this temporary peer. It can't tell when a download is
 * complete, because a peer may get most of its data from other downloaders.
 */
class Fetchers {
  readonly #context: CommandContext
  readonly #host: Host
  /** The connected peers that have fetched any data, by peer id. */
  readonly #active = new Map<string, { label: string; sentBytes: number }>()
  #peers = 0
  #sentBytes = 0
  #isFinished = false

  constructor(context: CommandContext, host: Host) {
    this.#context = context
    this.#host = host
    host.onDisconnect((peerId) => this.#left(peerId))
  }

  served(bytes: number, peerId: string): void {
    const fetcher = this.#active.get(peerId) ?? this.#joined(peerId)
    fetcher.sentBytes += bytes
    this.#sentBytes += bytes
  }

  draw(): void {
    const connected = count(this.#active.size, 'fetcher')
    const sent = `${connected} connected, ${humanBytes(this.#sentBytes)} sent`
    this.#context.progress.waiting(this.#peers === 0 ? 'waiting for someone to fetch it' : sent)
  }

  finish(): void {
    const [peers, sentBytes] = [this.#peers, this.#sentBytes]
    this.#report(
      { event: 'stopped', peers, sentBytes },
      `stopped serving; sent ${humanBytes(sentBytes)} to ${count(peers, 'peer')}`,
    )
    this.#isFinished = true
  }

  #joined(peerId: string) {
    const { addr = '', name } = this.#host.peers().find((peer) => peer.peerId === peerId) ?? {}
    const ip = addr.replace(/^\/ip6zone\/[^/]+/, '').split('/')[2] ?? peerId
    const fetcher = { label: name === undefined ? ip : `${shown(name)} (${ip})`, sentBytes: 0 }
    this.#active.set(peerId, fetcher)
    this.#peers++
    this.#report({ event: 'fetching', peerId, addr, name }, `${fetcher.label} is fetching`)
    return fetcher
  }

  #left(peerId: string): void {
    const { label, sentBytes } = this.#active.get(peerId) ?? {}
    if (!this.#active.delete(peerId)) return
    this.#report(
      { event: 'left', peerId, sentBytes },
      `${label} disconnected after receiving ${humanBytes(sentBytes!)} from this machine`,
    )
  }

  #report(event: object, text: string): void {
    if (this.#isFinished) return
    if (this.#context.json) this.#context.value(event)
    else this.#context.noteAsIs(text)
  }
}
