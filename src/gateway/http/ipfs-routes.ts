/**
 * A trustless gateway: `GET /ipfs/<cid>?format=raw` sends a block, `?format=car` a file or folder with all its blocks.
 * Clients check them against the CID. Anybody may use it, and gets only what was published for IPFS.
 *
 * Spec: https://specs.ipfs.tech/http-gateways/trustless-gateway/
 */
import { varint } from 'multiformats'
import { base32 } from 'multiformats/bases/base32'
import type { CID } from 'multiformats/cid'
import { DpsError } from '../../base/index.js'
import { parseIpfsCid } from '../../files/index.js'
import { networkOf } from '../access/login-limits.js'
import { IPFS_READER } from '../access/principal.js'
import type { ApiCall } from '../api/api-call.js'
import type { IpfsControl } from '../services.js'
import { AnswerSlots } from './answer-slots.js'
import { ResponseWriter } from './body.js'
import type { HttpCall, HttpResponse } from './http.js'
import type { Route } from './routes.js'

const PREFIX = '/ipfs/'
const FORMATS = { raw: 'application/vnd.ipld.raw', car: 'application/vnd.ipld.car' }
/** The blocks of a CID never change. */
const CACHE_CONTROL = 'public, max-age=29030400, immutable'
/** Each answer has one block in memory. */
const ANSWERS_MAX = { perClient: 32, total: 64 }

export function ipfsRoutes(ipfs: IpfsControl | undefined): Route[] {
  if (ipfs?.hasGateway !== true) return []
  const slots = new AnswerSlots(ANSWERS_MAX)
  return [
    {
      method: 'GET',
      path: `${PREFIX}*`,
      name: 'Http/ipfs',
      verb: 'probe',
      authenticate: async () => IPFS_READER,
      handler: async (http, call) => {
        const cid = parseIpfsCid(http.path.slice(PREFIX.length))
        const send = formatOf(http) === 'raw' ? sendBlock : sendTree
        await slots.run(networkOf(call.from), () => send(ipfs, cid, http, call), call.options)
      },
    },
  ]
}

function formatOf({ query, request }: HttpCall): keyof typeof FORMATS {
  const wanted = query.get('format') ?? ''
  if (wanted === 'raw' || wanted === 'car') return wanted
  const { accept = '' } = request.headers
  if (wanted === '' && accept.includes(FORMATS.raw)) return 'raw'
  if (wanted === '' && accept.includes(FORMATS.car)) return 'car'
  throw new DpsError('INVALID_ARGUMENT', 'this gateway sends blocks, not files', {
    hint: 'add ?format=raw or ?format=car to the address',
  })
}

function describe(response: HttpResponse, cid: CID, format: keyof typeof FORMATS, type: string) {
  const name = cid.toString(cid.version === 1 ? base32 : undefined)
  response.setHeader('content-type', type)
  response.setHeader('content-disposition', `attachment; filename="${name}.${format}"`)
  response.setHeader('etag', `"${name}.${format}"`)
  response.setHeader('cache-control', CACHE_CONTROL)
  response.setHeader('x-content-type-options', 'nosniff')
}

async function sendBlock(
  ipfs: IpfsControl,
  cid: CID,
  { request, response }: HttpCall,
  { options }: ApiCall,
): Promise<void> {
  const bytes = await ipfs.block(cid, options)
  if (bytes === undefined) throw new DpsError('NOT_FOUND', `${cid} is not offered by this node`)
  describe(response, cid, 'raw', FORMATS.raw)
  response.setHeader('content-length', bytes.byteLength)
  if (request.method !== 'HEAD') await new ResponseWriter(response).write(bytes, options)
  response.end()
}

/** Sends a CAR file: a header, then each block with its length and CID before it. */
async function sendTree(
  ipfs: IpfsControl,
  cid: CID,
  { query, request, response }: HttpCall,
  { options }: ApiCall,
): Promise<void> {
  const isBlockOnly = query.get('dag-scope') === 'block'
  const blocks = ipfs.tree(cid, options)
  const first = await blocks.next()
  describe(response, cid, 'car', `${FORMATS.car}; version=1; order=dfs; dups=y`)
  if (request.method !== 'HEAD') {
    const writer = new ResponseWriter(response)
    await writer.write(carHeader(cid), options)
    for (let block = first.value; block; block = (await blocks.next()).value) {
      await writer.write(section(block.cid.bytes, block.bytes), options)
      if (isBlockOnly) break
    }
  }
  response.end()
}

/** The map `{roots: [cid], version: 1}` as DAG-CBOR. */
function carHeader({ bytes }: CID): Buffer {
  const text = (value: string) => Buffer.from([0x60 + value.length, ...Buffer.from(value)])
  // Tag 42 is a CID: bytes that begin with a zero.
  const root = Buffer.from([0x81, 0xd8, 0x2a, 0x58, bytes.length + 1, 0, ...bytes])
  return section(Buffer.from([0xa2]), text('roots'), root, text('version'), Buffer.from([1]))
}

/** Puts the length of the parts before them, as an unsigned varint. */
function section(...parts: Uint8Array[]): Buffer {
  const bytes = parts.reduce((sum, { length }) => sum + length, 0)
  const prefix = varint.encodeTo(bytes, new Uint8Array(varint.encodingLength(bytes)))
  return Buffer.concat([prefix, ...parts])
}
