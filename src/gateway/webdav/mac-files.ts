/**
 * Keeps Finder's metadata files out of the drive. Finder writes a `._name` file next to each file,
 * and a `.DS_Store` into each folder. If they were stored, all other users would see them, and each
 * would cost a write to the cluster. They are therefore only kept in memory, where Finder can find
 * them for a while. Other clients can still store files with such names.
 */
import { LRUCache } from 'lru-cache'
import { sendBytes } from '../http/http.js'
import type { PathInfo } from '../services.js'
import { DavError } from './errors.js'
import { lockDiscovery, responseOf, TOKEN, wantedIn } from './properties.js'
import {
  type DavRequest,
  headerOf,
  notFound,
  pathOfLink,
  readBytes,
  readDocument,
  sendStatus,
} from './request.js'
import { documentOf } from './xml.js'

const NAME = /\/(\._[^/]+|\.DS_Store)$/
const FINDER = /^WebDAV(FS|Lib)\//
const FILE_BYTES_MAX = 1024 * 1024
const BYTES_MAX = 32 * 1024 * 1024
const FILES_MAX = 10_000
const XML_TYPE = 'application/xml; charset=utf-8'
/**
 * The fake lock returned for these files. No other client uses them, so every lock request
 * succeeds.
 */
const LOCK = {
  id: '00000000-0000-0000-0000-000000000000',
  isExclusive: true,
  isDeep: false,
  note: '',
  ttlMs: 600_000,
}

/** Serves Finder's `._name` and `.DS_Store` files from an in-memory LRU cache. */
export class MacFiles {
  /** The file contents, keyed by path. */
  readonly #files = new LRUCache<string, Buffer>({
    max: FILES_MAX,
    maxSize: BYTES_MAX,
    sizeCalculation: (bytes) => Math.max(1, bytes.byteLength),
  })

  /**
   * Handles the request if it comes from Finder and is for one of its metadata files. Returns
   * whether it was handled.
   */
  async handle(request: DavRequest): Promise<boolean> {
    const { path, http } = request
    if (!NAME.test(path) || !FINDER.test(headerOf(request, 'user-agent') ?? '')) return false
    const { method = '' } = http.request
    if (method === 'PUT') {
      const bytes = await readBytes(request, FILE_BYTES_MAX)
      const isNew = !this.#files.has(path)
      this.#files.set(path, bytes)
      sendStatus(request, isNew ? 201 : 204)
      return true
    }
    if (method === 'LOCK' && !this.#files.has(path)) this.#files.set(path, Buffer.alloc(0))
    const bytes = this.#files.get(path)
    if (bytes === undefined) throw notFound(path)
    await this.#answer(request, method, bytes)
    return true
  }

  async #answer(request: DavRequest, method: string, bytes: Buffer): Promise<void> {
    const { path, http } = request
    switch (method) {
      case 'GET':
      case 'HEAD':
        sendBytes(http, 200, 'application/octet-stream', bytes)
        return
      case 'PROPFIND': {
        const wanted = wantedIn(await readDocument(request, 'propfind'))
        const text = responseOf(
          { info: infoOf(path, bytes), locks: [], dialect: request.dialect },
          wanted,
        )
        sendBytes(http, 207, XML_TYPE, Buffer.from(documentOf('multistatus').join(text)))
        return
      }
      case 'LOCK': {
        await readDocument(request, 'lockinfo')
        http.response.setHeader('lock-token', `<${TOKEN}${LOCK.id}>`)
        const text = documentOf('prop').join(lockDiscovery([{ ...LOCK, path }], request.dialect))
        sendBytes(http, 200, XML_TYPE, Buffer.from(text))
        return
      }
      case 'MOVE': {
        const to = pathOfLink(http, headerOf(request, 'destination') ?? '')
        if (!NAME.test(to))
          throw new DavError(
            403,
            `${path} is Finder metadata and can’t be renamed to a regular file`,
          )
        this.#files.delete(path)
        this.#files.set(to, bytes)
        break
      }
      case 'DELETE':
        this.#files.delete(path)
        break
      case 'UNLOCK':
        break
      default:
        throw new DavError(403, `${method} is not supported for Finder metadata files`)
    }
    sendStatus(request, 204)
  }
}

function infoOf(path: string, { byteLength: sizeBytes }: Buffer): PathInfo {
  const attributes = { mode: 0o644, uid: 0, gid: 0, mtimeNs: 0n }
  const name = path.slice(path.lastIndexOf('/') + 1)
  return { path, name, kind: 'file', id: 0, attributes, ctimeNs: 0n, version: 0, sizeBytes }
}
