/**
 * A plain HTTP server that offers one publication to browsers, under a path that can't be guessed.
 * It has no other route, and never opens a path that a request names.
 */
import { randomBytes, timingSafeEqual } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { type AddressInfo, isIP, type Socket } from 'node:net'
import { pipeline } from 'node:stream/promises'
import type { CID } from 'multiformats/cid'
import { DpsError } from '../base/index.js'
import {
  bytesOfName,
  cidOf,
  directoryEntries,
  fileChunks,
  formatCid,
  type LoadManifest,
  openRoot,
  readableName,
} from '../content/index.js'
import { DownloadCoverage } from './download-coverage.js'
import { offeredAddresses } from './http/interfaces.js'
import { type ByteRange, contentRange, parseRanges } from './http/ranges.js'
import { ZipWriter } from './http/zip.js'
import { describeFile } from './routes/byte-transfer.js'

const SECRET_BYTES = 16
/** Each connection holds at most a few chunks in memory. */
const CONNECTIONS_MAX = 256
const IDLE_TIMEOUT_MS = 120_000
/** Maximum size of one write, which is how far the count of sent bytes can be ahead. */
const PIECE_BYTES = 64 * 1024
/** Matches the targets of symlinks that may point outside the archive. These are left out. */
const LEAVES_FOLDER = /^([/\\]|\w:)|(^|[/\\])\.\.($|[/\\])/
const MODES = { file: 0o100644, directory: 0o040755, symlink: 0o120777 }

export interface DownloadLinkInit {
  cid: CID
  /** The name under which browsers save it. A folder gets the suffix `.zip`. */
  name: string
  /** Returns the verified bytes of a manifest or chunk. */
  load: LoadManifest
  /** Called with the size of each piece of a download that is handed to the network. */
  onSent(bytes: number, address: string): void
  /** Called when the client at this IP address has received all of it, in one or more requests. */
  onDownloaded(address: string): void
}

/** Serves a file as a download with ranges, or a folder as a zip archive. */
export class DownloadLink {
  readonly #init: DownloadLinkInit
  readonly #path = Buffer.from(`/${randomBytes(SECRET_BYTES).toString('hex')}`)
  readonly #coverage = new DownloadCoverage()
  readonly #senders = new Set<{ address: string }>()
  readonly #server = createServer((request, response) => {
    // Closing the connection tells the browser that the download is incomplete.
    this.#respond(request, response).catch(() => response.destroy())
  })

  constructor(init: DownloadLinkInit) {
    this.#init = init
    this.#server.maxConnections = CONNECTIONS_MAX
    this.#server.timeout = IDLE_TIMEOUT_MS
  }

  /**
   * Starts listening, and returns the link.
   *
   * @param options.ip the address to listen on, or undefined for all IPv4 addresses
   * @param options.port 0 for any free port
   * @throws FAILED_PRECONDITION if the port can't be opened
   */
  async listen({ ip, port }: { ip: string | undefined; port: number }): Promise<string> {
    await once(this.#server.listen(port, ip ?? '0.0.0.0'), 'listening').catch((cause) => {
      const message = `can't open port ${port} for the link (${cause.code ?? cause.message})`
      const hint = 'choose another with: --web-port PORT'
      throw new DpsError('FAILED_PRECONDITION', message, { cause, hint })
    })
    const host = ip ?? offeredAddresses()[0] ?? '127.0.0.1'
    const opened = (this.#server.address() as AddressInfo).port
    return `http://${isIP(host) === 6 ? `[${host}]` : host}:${opened}${this.#path}`
  }

  /** Number of IP addresses to which a download is being sent. */
  get clients(): number {
    return new Set([...this.#senders].map(({ address }) => address)).size
  }

  /** Stops listening, and aborts the running downloads. */
  async close(): Promise<void> {
    const closed = new Promise((resolve) => this.#server.close(resolve))
    this.#server.closeAllConnections()
    await closed
  }

  async #respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { cid, name, load, onSent, onDownloaded } = this.#init
    // Messengers append tracking parameters to links.
    const path = Buffer.from(request.url!.split('?')[0]!)
    if (path.length !== this.#path.length || !timingSafeEqual(path, this.#path))
      return void response.writeHead(404).end('This link is wrong or has expired.\n')
    if (request.method !== 'GET' && request.method !== 'HEAD')
      return void response.writeHead(405, { allow: 'GET, HEAD' }).end()
    const { kind, sizeBytes } = await openRoot(cid, load)
    describeFile(response, { filename: kind === 'file' ? name : `${name}.zip`, isDownload: true })
    response.setHeader('x-content-type-options', 'nosniff')
    let range: ByteRange | undefined
    if (kind === 'file') {
      range = this.#chooseRange(request, response, sizeBytes)
      response.setHeader('content-length', range.length)
    } else response.setHeader('content-type', 'application/zip')
    if (request.method === 'HEAD' || response.statusCode === 416) return void response.end()
    const { socket } = request
    if (socket.destroyed) return
    const address = socket.remoteAddress ?? ''
    const sender = { address }
    let sentBytes = 0
    const pieces = counted(range ? bytesOf(cid, load, range) : zipOf(cid, name, load), (bytes) => {
      sentBytes += bytes
      onSent(bytes, address)
    })
    this.#senders.add(sender)
    const closed = closeAfter(response, socket)
    // If this fails, the connection is closed, which tells the browser that data is missing.
    pipeline(pieces, response).catch(() => socket.destroy())
    const isClean = await closed
    this.#senders.delete(sender)
    const isDelivered = isClean && (range ? sentBytes === range.length : response.writableEnded)
    const isComplete = range
      ? this.#coverage.add(address, { ...range, length: sentBytes }, isDelivered, sizeBytes)
      : isDelivered
    if (isComplete) onDownloaded(address)
  }

  /** Sets the status and headers for the range to send. Several ranges get the whole file. */
  #chooseRange({ headers }: IncomingMessage, response: ServerResponse, sizeBytes: number) {
    const etag = `"${formatCid(this.#init.cid)}"`
    response.setHeader('etag', etag).setHeader('accept-ranges', 'bytes')
    const isSame = (headers['if-range'] ?? etag) === etag
    const ranges = parseRanges(isSame ? headers.range : undefined, sizeBytes)
    if (ranges === 'unsatisfiable') {
      response.setHeader('content-range', `bytes */${sizeBytes}`).statusCode = 416
      return { offset: 0, length: 0 }
    }
    if (ranges?.length !== 1) return { offset: 0, length: sizeBytes }
    response.setHeader('content-range', contentRange(ranges[0]!, sizeBytes)).statusCode = 206
    return ranges[0]!
  }
}

/**
 * Makes this the connection's last response, and resolves with whether the client closed its side in
 * an orderly way. A finished write proves little, because the kernel buffers megabytes, but a client
 * that leaves data unread resets the connection.
 */
function closeAfter(response: ServerResponse, socket: Socket): Promise<boolean> {
  response.setHeader('connection', 'close')
  // Node.js would destroy the socket without waiting for the client.
  socket.destroySoon = () => void socket.end()
  return new Promise((resolve) =>
    socket.once('close', (hadError) => resolve(!hadError && socket.readableEnded)),
  )
}

async function* counted(source: AsyncIterable<Uint8Array>, count: (bytes: number) => void) {
  for await (const bytes of source) {
    for (let at = 0; at < bytes.length; at += PIECE_BYTES) {
      const piece = bytes.subarray(at, at + PIECE_BYTES)
      count(piece.length)
      yield piece
    }
  }
}

async function* bytesOf(cid: CID, load: LoadManifest, { offset, length }: ByteRange) {
  for await (const chunk of fileChunks(cid, load, { offset, length })) {
    const bytes = await load(cidOf('chunk', chunk.digest))
    yield bytes.subarray(Math.max(0, offset - chunk.offset), offset + length - chunk.offset)
  }
}

async function* zipOf(root: CID, name: string, load: LoadManifest): AsyncGenerator<Uint8Array> {
  const zip = new ZipWriter()
  // Permissions and times are not published.
  const mtimeMs = Date.now()
  // Some unzip tools treat a backslash as a path separator.
  const plain = (name: string) => readableName(name).replace(/[/\\]|^\.+$/g, '_')
  async function* folder(cid: CID, path: string): AsyncGenerator<Uint8Array> {
    yield zip.small({ name: path, mode: MODES.directory, mtimeMs })
    for await (const child of directoryEntries(cid, load)) {
      const entry = { name: path + plain(child.name), mode: MODES[child.kind], mtimeMs }
      if (child.kind === 'symlink') {
        if (!LEAVES_FOLDER.test(child.target))
          yield zip.small(entry, Buffer.from(bytesOfName(child.target)))
      } else if (child.kind === 'directory') yield* folder(child.cid, `${entry.name}/`)
      else {
        yield zip.begin(entry, child.sizeBytes)
        for await (const piece of bytesOf(child.cid, load, {
          offset: 0,
          length: child.sizeBytes,
        })) {
          zip.add(piece)
          yield piece
        }
        yield zip.end()
      }
    }
  }
  yield* folder(root, `${plain(name)}/`)
  yield* zip.finish()
}
