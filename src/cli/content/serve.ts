/**
 * Implements `publish` without a node. A temporary peer serves the files in place until the user
 * presses Ctrl-C.
 */
import { once } from 'node:events'
import { createWriteStream, rmSync } from 'node:fs'
import { mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import type { CID } from 'multiformats/cid'
import { toDpsError } from '../../base/index.js'
import { formatCid, parseCid, readableName } from '../../content/index.js'
import type { TemporaryPeer } from '../../ephemeral-peer/index.js'
import { asReceived, loadDownloadLink } from '../../gateway/index.js'
import type { PublishOptions } from '../../ingest/index.js'
import { localError } from '../../localfs/index.js'
import type { Host } from '../../network/index.js'
import { relayIn } from '../../parsing/index.js'
import type { CommandContext } from '../api/context.js'
import { createTemporaryPeer } from '../api/temporary-peer.js'
import { displayPath } from '../local/get-place.js'
import { type PathSource, sourceOf } from '../local/sources.js'
import { count, humanBytes, shown } from '../output/format.js'
import { publishingRelays } from '../relay/folder.js'
import { type PublishReport, WEB_HINT } from './publish-report.js'

const REDRAW_MS = 250

export interface ServeInit {
  /** What to publish, in order. "-" is stdin. */
  sources: readonly (PathSource | '-')[]
  options: PublishOptions & { recursive: boolean }
  report: PublishReport
  /**
   * The name to store in the tickets.
   * @default the name of each file or folder
   */
  name: string | undefined
  /** The port of the link for browsers, 0 for any free port, or undefined for no link. */
  webPort: number | undefined
}

/**
 * Hashes the sources, prints their tickets, and serves them until the command is interrupted.
 * Returns the exit code.
 */
export async function serve(context: CommandContext, init: ServeInit): Promise<number> {
  const { options, report, name, webPort } = init
  const { signal } = context
  const onServed = (bytes: number, peerId: string) => fetchers.served(bytes, peerId)
  const peer = await createTemporaryPeer(context, { role: 'publisher', onServed })
  const fetchers = new Fetchers(context, peer.host)
  await peer.start()
  const relays = await publishingRelays(context)
  await peer.host.relays.use(relays)
  const hasher = peer.hasher()
  context.onClose(() => hasher.close())
  context.progress.start('hashing')
  const sources: PathSource[] = []
  for (const source of init.sources) sources.push(source === '-' ? await spool(context) : source)
  const stdinAt = init.sources.indexOf('-')
  for await (const event of hasher.paths(sources, options, signal)) {
    const isStdin = event.type === 'added' && report.roots.length === stdinAt
    report.process(asReceived(isStdin ? { ...event, name: name ?? '' } : event))
  }
  await hasher.close()
  for (const [at, { cid }] of report.roots.entries())
    await peer.serve(parseCid(cid), sources[at]!.path, (path, error) => warn(context, path, error))
  let whole = { cid: parseCid(report.roots[0]!.cid), name: name ?? report.roots[0]!.name }
  const isBundled = report.bundles(sources.length)
  if (sources.length > 1) {
    const bundle = report.bundle(name)
    const entries = bundle.entries.map(({ cid, kind, ...entry }) => ({
      ...entry,
      kind: kind as 'file' | 'directory',
      cid: parseCid(cid),
    }))
    const { cid, sizeBytes } = await peer.serveFolder(entries)
    whole = { cid, name: bundle.name }
    if (isBundled)
      report.roots.push({ cid: formatCid(cid), name: bundle.name, kind: 'directory', sizeBytes })
  }
  const url =
    webPort === undefined ? undefined : await openLink(context, peer, fetchers, whole, webPort)
  // The ticket must work as soon as it is printed.
  await peer.host.relays.settled({ signal })
  for (const { problem } of relays.map((relay) => peer.host.relays.statusOf(relay)))
    if (problem !== '') context.noteAsIs(`warning: ${problem}`)
  const publisher = { peerId: peer.host.peerId, addrs: peer.host.addrs() }
  await report.printTickets(publisher, { name, isBundled, isNeeded: true })
  // On a terminal the link comes last, because its QR code fills the screen.
  const isLinkLast = report.isForPeople && context.out.isTTY
  if (url !== undefined && !isLinkLast) await printLink(context, report, url)
  if (url === undefined && report.isForPeople) context.noteAsIs(`note: ${WEB_HINT}`)
  const code = report.finish()
  const { replicate, ttlMs } = context.settings.publish
  if (replicate > 0 || ttlMs > 0)
    context.noteAsIs('note: the settings publish.replicate and publish.ttl apply only to a node')
  if (url !== undefined)
    context.noteAsIs("note: this link isn't encrypted, so others on your network may intercept it")
  const from =
    stdinAt < 0 ? 'your files from their current location' : 'its input from a temporary file'
  context.noteAsIs(
    `note: this is a temporary peer. It stores nothing, and serves ${from} until you press Ctrl-C`,
  )
  if (url !== undefined && isLinkLast) await printLink(context, report, url)
  const redrawing = setInterval(() => fetchers.draw(), REDRAW_MS)
  if (!signal.aborted) await once(signal, 'abort')
  clearInterval(redrawing)
  fetchers.finish()
  return code
}

/** Copies stdin to a private file that is removed when the command ends. */
async function spool(context: CommandContext): Promise<PathSource> {
  try {
    const folder = await mkdtemp(join(tmpdir(), 'dps-publish-'))
    const remove = () => rmSync(folder, { recursive: true, force: true })
    // Closing the terminal ends the process without closing the command, unless a listener
    // already handles that.
    const onHangUp = () => {
      remove()
      process.kill(process.pid, 'SIGHUP')
    }
    if (process.listenerCount('SIGHUP') === 0) process.once('SIGHUP', onHangUp)
    context.onClose(async () => {
      process.off('SIGHUP', onHangUp)
      remove()
    })
    const path = join(folder, 'stdin')
    await pipeline(context.io.stdin, createWriteStream(path), { signal: context.signal })
    return await sourceOf(folder, path, { recursive: false, verb: 'publish' })
  } catch (error) {
    context.signal.throwIfAborted()
    throw localError(tmpdir(), error)
  }
}

/** Starts serving the publication to browsers until the command ends, and returns its URL. */
async function openLink(
  context: CommandContext,
  peer: TemporaryPeer,
  fetchers: Fetchers,
  { cid, name }: { cid: CID; name: string },
  port: number,
): Promise<string> {
  const DownloadLink = await loadDownloadLink()
  const link = new DownloadLink({
    cid,
    name: name || 'download',
    load: peer.load,
    onSent: (bytes, address) => fetchers.sentToBrowser(bytes, address),
    onDownloaded: (address) => fetchers.downloaded(address),
  })
  fetchers.link = link
  context.onClose(() => link.close())
  // The link is reachable wherever the peer is.
  const ips = context.settings.network.listen.map((addr) => addr.split('/')[2]!)
  const ip = ips.some((each) => each === '0.0.0.0' || each === '::') ? undefined : ips[0]
  return await link.listen({ ip, port })
}

async function printLink(context: CommandContext, report: PublishReport, url: string) {
  if (context.json) context.value({ event: 'link', url })
  else if (!report.isForPeople) context.noteAsIs(`link ${url}`)
  else {
    const { qrCode } = await import('../output/qr-code.js')
    context.line(`link ${url}\n${qrCode(url, context)}`)
  }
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
 * Reports who is downloading from this temporary peer. It can't tell when a peer's download is
 * complete, because a peer may get most of its data from other downloaders.
 */
class Fetchers {
  /** The link for browsers, if there is one. */
  link: { readonly clients: number } | undefined
  readonly #context: CommandContext
  readonly #host: Host
  /** The connected peers that have fetched any data, by peer id. */
  readonly #active = new Map<string, { label: string; sentBytes: number }>()
  /** The ids of all peers, and the IP addresses of all browsers, that were sent any data. */
  readonly #peers = new Set<string>()
  readonly #browsers = new Set<string>()
  /** Number of complete downloads by browsers. */
  #downloads = 0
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

  sentToBrowser(bytes: number, address: string): void {
    this.#browsers.add(address)
    this.#sentBytes += bytes
  }

  downloaded(address: string): void {
    this.#browsers.add(address)
    this.#downloads++
    this.#report({ event: 'downloaded', address }, `${address} has downloaded it with a browser`)
  }

  draw(): void {
    const connected = count(this.#active.size + (this.link?.clients ?? 0), 'fetcher')
    const sent = `${connected} connected, ${humanBytes(this.#sentBytes)} sent`
    const isUnused = this.#peers.size + this.#browsers.size === 0
    this.#context.progress.waiting(isUnused ? 'waiting for someone to fetch it' : sent)
  }

  finish(): void {
    const [peers, browsers] = [this.#peers.size, this.#browsers.size]
    const [downloads, sentBytes] = [this.#downloads, this.#sentBytes]
    const receivers = [
      ...(peers > 0 || browsers === 0 ? [count(peers, 'peer')] : []),
      ...(browsers > 0
        ? [`${count(browsers, 'browser')} (${count(downloads, 'complete download')})`]
        : []),
    ]
    this.#report(
      { event: 'stopped', peers, sentBytes, ...(this.link && { browsers, downloads }) },
      `stopped serving; sent ${humanBytes(sentBytes)} to ${receivers.join(' and ')}`,
    )
    this.#isFinished = true
  }

  #joined(peerId: string) {
    const { addr = '', name } = this.#host.peers().find((peer) => peer.peerId === peerId) ?? {}
    const direct = addr.replace(/^\/ip6zone\/[^/]+/, '').split('/')[2] ?? peerId
    const ip = relayIn(addr) ? 'a peer behind a relay' : direct
    const fetcher = { label: name === undefined ? ip : `${shown(name)} (${ip})`, sentBytes: 0 }
    this.#active.set(peerId, fetcher)
    this.#peers.add(peerId)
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
