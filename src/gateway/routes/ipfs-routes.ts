/**
 * The IPFS gateway. `GET /ipfs/<cid>[/<path>]` serves a file. With `?format=raw` it serves a single
 * block, and with `?format=car` it serves all blocks of a file or folder, which clients verify
 * against the CID. It requires no authentication and serves only public data.
 *
 * Specs: https://specs.ipfs.tech/http-gateways/trustless-gateway/,
 * https://specs.ipfs.tech/http-gateways/path-gateway/
 */
import { varint } from 'multiformats'
import { base32 } from 'multiformats/bases/base32'
import type { CID } from 'multiformats/cid'
import { DpsError } from '../../base/index.js'
import { openUnixfs, readUnixfs, type UnixfsBlock } from '../../content/index.js'
import { parseIpfsCid } from '../../publishing/index.js'
import { IPFS_READER } from '../access/principal.js'
import type { ApiCall } from '../api/api-call.js'
import { ResponseWriter } from '../http/body.js'
import type { HttpCall, HttpResponse } from '../http/http.js'
import type { IpfsControl } from '../services.js'
import { type ByteTransfer, segments } from './byte-transfer.js'
import type { Route } from './routes.js'

const PREFIX = '/ipfs'
const FORMATS = { raw: 'application/vnd.ipld.raw', car: 'application/vnd.ipld.car' }
/** Allows long-term caching, because the blocks of a CID never change. */
const CACHE_CONTROL = 'public, max-age=29030400, immutable'
/**
 * Memory, in bytes, reserved for each response, which holds one block at a time. Few blocks are
 * larger than this.
 */
const BLOCK_BYTES = 1024 * 1024

/** Returns the route of the IPFS gateway, or no routes if the gateway is disabled. */
export function ipfsRoutes(ipfs: IpfsControl | undefined, transfer: ByteTransfer): Route[] {
  if (ipfs?.hasGateway !== true) return []
  return [
    {
      method: 'GET',
      path: `${PREFIX}/*`,
      name: 'Http/ipfs',
      staleReads: 'always',
      verb: 'probe',
      authenticate: async () => IPFS_READER,
      handler: async (http, call) => {
        const [root, ...names] = segments(http.path, PREFIX)
        const rootCid = parseIpfsCid(root!)
        const format = formatOf(http)
        // The same URL has several representations, and caches keep them for a long time.
        http.response.appendHeader('vary', 'accept')
        await call.memory.reserveResponse(BLOCK_BYTES, call.options)
        const { folders, cid } = await ipfs.resolve(rootCid, names, call.options)
        if (format === 'raw') return sendBlock(ipfs, cid, http, call)
        if (format === 'car') return sendTree(ipfs, { folders, cid }, http, call)
        const content = await openFile(ipfs, cid, call)
        const filename = http.query.get('filename') ?? names.at(-1) ?? root!
        await transfer.send(http, { content, filename, cacheControl: CACHE_CONTROL }, call)
      },
    },
  ]
}

function formatOf({ query, request }: HttpCall): keyof typeof FORMATS | 'file' {
  const wanted = query.get('format') ?? ''
  if (wanted === 'raw' || wanted === 'car') return wanted
  const { accept = '' } = request.headers
  if (wanted !== '') {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `this gateway does not support the format ${wanted.slice(0, 100)}`,
      {
        hint: 'use ?format=raw or ?format=car',
      },
    )
  }
  if (accept.includes(FORMATS.raw)) return 'raw'
  return accept.includes(FORMATS.car) ? 'car' : 'file'
}

/**
 * Opens a UnixFS file for streaming.
 * @throws INVALID_ARGUMENT if the CID refers to a folder or a symlink
 */
async function openFile(ipfs: IpfsControl, cid: CID, { options }: ApiCall) {
  const load = (block: CID) => ipfs.load(block, options)
  const { kind, sizeBytes } = await openUnixfs(cid, load)
  if (kind !== 'file') {
    const what = kind === 'symlink' ? 'a symlink' : 'a folder'
    throw new DpsError(
      'INVALID_ARGUMENT',
      `${cid} is ${what}, but this gateway only serves files`,
      {
        hint: 'request a file, or add ?format=car to the URL',
      },
    )
  }
  const stream = (range: { offset?: number; length?: number } = {}) =>
    readUnixfs(cid, load, { ...range, blocksAhead: 1 })
  return { cid, sizeBytes, stream, close() {} }
}

function describe(response: HttpResponse, cid: CID, format: keyof typeof FORMATS, type: string) {
  const name = cid.toString(cid.version === 1 ? base32 : undefined)
  response.setHeader('content-type', type)
  response.setHeader('content-disposition', `attachment; filename="${name}.${format}"`)
  response.setHeader('etag', `"${name}.${format}"`)
  response.setHeader('cache-control', CACHE_CONTROL)
}

async function sendBlock(
  ipfs: IpfsControl,
  cid: CID,
  { request, response }: HttpCall,
  { options, memory }: ApiCall,
): Promise<void> {
  const bytes = await ipfs.load(cid, options)
  describe(response, cid, 'raw', FORMATS.raw)
  response.setHeader('content-length', bytes.byteLength)
  if (request.method !== 'HEAD') await new ResponseWriter(response, memory).write(bytes, options)
  response.end()
}

/**
 * Sends a CAR file: a header, followed by the blocks, each prefixed with its length and CID. The
 * folders along the path come first, so that the client can verify the path from the CID that it
 * requested.
 */
async function sendTree(
  ipfs: IpfsControl,
  { folders, cid }: { folders: readonly CID[]; cid: CID },
  { query, request, response }: HttpCall,
  { options, memory }: ApiCall,
): Promise<void> {
  const scope = query.get('dag-scope') ?? 'all'
  if (!['block', 'entity', 'all'].includes(scope)) {
    throw new DpsError('INVALID_ARGUMENT', 'dag-scope must be block, entity or all')
  }
  const load = (block: CID) => ipfs.load(block, options)
  const { kind } = await openUnixfs(cid, load)
  // For a folder, the `entity` scope covers only the listing, not the entries.
  const isWhole = scope === 'all' || (scope === 'entity' && kind === 'file')
  describe(response, cid, 'car', `${FORMATS.car}; version=1; order=dfs; dups=y`)
  if (request.method !== 'HEAD') {
    const writer = new ResponseWriter(response, memory)
    const write = (block: UnixfsBlock) =>
      writer.write(section(block.cid.bytes, block.bytes), options)
    await writer.write(carHeader(cid), options)
    for (const folder of folders) await write({ cid: folder, bytes: await load(folder) })
    for await (const block of ipfs.tree(cid, options)) {
      await write(block)
      if (!isWhole) break
    }
  }
  response.end()
}

/** Encodes the CAR header, which is the map `{roots: [cid], version: 1}` in DAG-CBOR. */
function carHeader({ bytes }: CID): Buffer {
  const text = (value: string) => Buffer.from([0x60 + value.length, ...Buffer.from(value)])
  // Tag 42 marks a CID, which is encoded as a byte string with a leading zero.
  const root = Buffer.from([0x81, 0xd8, 0x2a, 0x58, bytes.length + 1, 0, ...bytes])
  return section(Buffer.from([0xa2]), text('roots'), root, text('version'), Buffer.from([1]))
}

/** Concatenates the parts and prefixes them with their total length as an unsigned varint. */
function section(...parts: Uint8Array[]): Buffer {
  const bytes = parts.reduce((sum, { length }) => sum + length, 0)
  const prefix = varint.encodeTo(bytes, new Uint8Array(varint.encodingLength(bytes)))
  return Buffer.concat([prefix, ...parts])
}
