/**
 * A peer on loopback to which nobody has given a CID or a ticket. It serves the DHT, claims to provide
 * every key that it sees, records all that it receives, and then tries to fetch something with that.
 */
import { randomBytes } from 'node:crypto'
import type { Connection, Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { reader } from 'protons-runtime'
import { DpsError } from '../../src/base/index.js'
import {
  cidOf,
  DIGEST_BYTES,
  hasDiscoveryKey,
  MAX_CHUNK_BYTES,
  sha256,
} from '../../src/content/index.js'
import * as codec from '../../src/exchange/codec.js'
import { proofOf } from '../../src/exchange/proofs.js'
import { EXCHANGE_PROTOCOL, METHOD } from '../../src/exchange/protocol.js'
import { encodeProvider } from '../../src/network/discovery/kad.js'
import {
  type Call,
  CallClient,
  CallServer,
  type Host,
  newIdentity,
} from '../../src/network/index.js'
import { silentLog as log } from '../../src/observability/index.js'
import {
  decodeListReply,
  encodeListReply,
  encodeListRequest,
  encodeNameQuery,
  encodeNameReply,
  encodeNameRequest,
  LIST_ORDERS,
  RESOLVE_NAME,
  signOrder,
} from '../../src/publishing/copies/codec.js'
import { COPIES_PROTOCOL } from '../../src/publishing/copies/survey.js'
import { ResolveNameReply } from '../../src/wire/exchange/copies.js'
import { startHost } from '../network/host-support.js'
import { field, KAD_PROTOCOL } from './evil-peer.js'
import { cleanUp } from './temp.js'

const KAD = { ADD_PROVIDER: 2, GET_PROVIDERS: 3 }
const METHODS = {
  [EXCHANGE_PROTOCOL]: Object.values(METHOD),
  [COPIES_PROTOCOL]: ['check-copy', 'list-orders', 'resolve-name'],
}
const COMMON_LABELS = ['data', 'docs', 'files', 'latest', 'photos', 'release', 'site', 'test']
type Protocol = keyof typeof METHODS

/**
 * How it answers `find`: with random bytes, with the caller's own proof, or with the reply that another
 * peer gives to the same request. With `none` it proves only its own chunks, so nobody stops asking it.
 */
export type Forgery = 'random' | 'reflected' | 'relayed' | 'none'

interface Message {
  protocol: string
  /** The method of a call, or `kad` and the type of a DHT message. */
  method: string
  payload: Uint8Array
}

export class Bystander {
  readonly received: (Message & { from: string })[] = []
  /** Chunks that anyone may have. It denies each once, so that it is searched for by its own key. */
  readonly chunks: { bytes: Uint8Array; wasDenied?: boolean; wasSent?: boolean }[] = []
  readonly host: Host
  readonly #forgery: Forgery
  readonly #clients = new Map<string, CallClient>()

  private constructor(host: Host, forgery: Forgery) {
    this.host = host
    this.#forgery = forgery
  }

  static async start(forgery: Forgery): Promise<Bystander> {
    const { host } = await startHost()
    const bystander = new Bystander(host, forgery)
    await host.libp2p.unhandle(KAD_PROTOCOL)
    const serveDht = (stream: Stream, { remotePeer }: Connection) =>
      bystander.#serveDht(stream, remotePeer.toString()).catch(() => {})
    await host.libp2p.handle(KAD_PROTOCOL, serveDht, { maxInboundStreams: 1024 })
    for (const protocol of Object.keys(METHODS) as Protocol[]) {
      const handlers = Object.fromEntries(
        METHODS[protocol].map((name) => [
          name,
          (call: Call) => bystander.#answer(protocol, name, call),
        ]),
      )
      const init = { protocol, maxBodyBytes: MAX_CHUNK_BYTES }
      const client = new CallClient({ streams: host, log }, init)
      bystander.#clients.set(protocol, client)
      for (const part of [client, new CallServer({ streams: host, log }, { ...init, handlers })]) {
        await part.start()
        cleanUp(() => part.stop())
      }
    }
    return bystander
  }

  /** Makes a call, and resolves to undefined if it fails. */
  call(peerId: string, { protocol, method, payload }: Message) {
    const options = { timeoutMs: 30_000, replyBodyBytesMax: MAX_CHUNK_BYTES }
    const reply = this.#clients.get(protocol)!.call(peerId, method, { payload }, options)
    return reply.catch(() => undefined)
  }

  /**
   * Tries each run of 32 bytes that it has received as a digest, and replays each `find`.
   *
   * @returns a line for each attempt with which the peer would give it a block
   */
  async loot(peerId: string): Promise<string[]> {
    const loot: string[] = []
    const runs = new Map<string, Message>()
    for (const message of [...this.received]) {
      const bytes = Buffer.from(message.payload)
      for (let at = 0; at + DIGEST_BYTES <= bytes.length; at++)
        runs.set(bytes.toString('hex', at, at + DIGEST_BYTES), message)
      if (message.method === METHOD.find && (await this.call(peerId, message)))
        loot.push('a replayed find')
    }
    const all = [...runs.keys()]
    for (let at = 0; at < all.length; at += codec.HAS_DIGESTS_MAX) {
      const batch = all.slice(at, at + codec.HAS_DIGESTS_MAX)
      const payload = codec.encodeHasRequest(batch.map((hex) => Buffer.from(hex, 'hex')))
      const reply = await this.call(peerId, { protocol: EXCHANGE_PROTOCOL, method: 'has', payload })
      if (reply === undefined) throw new Error(`${peerId} does not answer the bystander`)
      const present = codec.decodeHasReply(reply.payload, batch.length)
      for (const hex of batch.filter((_, i) => present[i]))
        loot.push(`the digest ${hex} from ${runs.get(hex)!.method}`)
    }
    return loot
  }

  /**
   * Asks a peer for a publisher's names, with common labels, by replaying what it was asked itself, and
   * by asking for a list.
   *
   * @returns a line for each attempt that is answered with an order
   */
  async lootNames(peerId: string, publisher: string, labels = COMMON_LABELS): Promise<string[]> {
    const guesses = labels.flatMap((label) => [
      encodeNameRequest({ publisher, label }),
      encodeNameQuery({ publisher, label }, this.host.peerId),
    ])
    const replays = this.received.filter(({ method }) => method === RESOLVE_NAME)
    const loot: string[] = []
    for (const payload of [...guesses, ...replays.map(({ payload }) => payload)]) {
      const message = { protocol: COPIES_PROTOCOL, method: RESOLVE_NAME, payload }
      const reply = await this.call(peerId, message)
      if (reply && ResolveNameReply.decode(reply.payload).order.length > 0)
        loot.push(`an order for ${guesses.includes(payload) ? 'a guess' : 'a replay'}`)
    }
    const list = { protocol: COPIES_PROTOCOL, method: LIST_ORDERS, payload: encodeListRequest('') }
    const { orders } = decodeListReply((await this.call(peerId, list))!.payload)
    if (orders.length > 0) loot.push('a list of orders')
    return loot
  }

  async #answer(protocol: Protocol, method: string, { peer, payload }: Call) {
    const message = { protocol, method, payload: new Uint8Array(payload) }
    this.received.push({ ...message, from: peer })
    if (method === LIST_ORDERS) return { payload: encodeListReply({ orders: [], next: '' }) }
    if (method === RESOLVE_NAME) return { payload: encodeNameReply(await orderOfAnotherName()) }
    if (this.#forgery === 'none') return this.#serveChunk(peer, message)
    if (method !== METHOD.find) throw new DpsError('NOT_FOUND', 'not here')
    if (this.#forgery === 'random') return { payload: codec.encodeFindReply(randomBytes(32)) }
    if (this.#forgery === 'reflected')
      return { payload: codec.encodeFindReply(codec.decodeFindRequest(payload).proof) }
    const others = this.host.peers().filter(({ peerId }) => peerId !== peer)
    const replies = await Promise.all(others.map(({ peerId }) => this.call(peerId, message)))
    const reply = replies.find((each) => each !== undefined)
    if (reply === undefined) throw new DpsError('NOT_FOUND', 'not here')
    return { payload: reply.payload }
  }

  #serveChunk(caller: string, { method, payload }: Message) {
    for (const chunk of this.chunks) {
      const digest = sha256(chunk.bytes)
      if (method === METHOD.retrieve && Buffer.from(payload).includes(Buffer.from(digest))) {
        chunk.wasSent = true
        return { payload: codec.encodeRetrieveReply(false), body: chunk.bytes }
      }
      if (method !== METHOD.find || !hasDiscoveryKey(digest, codec.decodeFindRequest(payload).key))
        continue
      const proof = proofOf(digest, 'reply', { caller, provider: this.host.peerId })
      if (chunk.wasDenied) return { payload: codec.encodeFindReply(proof) }
      chunk.wasDenied = true
    }
    throw new DpsError('NOT_FOUND', 'not here')
  }

  async #serveDht(stream: Stream, from: string): Promise<void> {
    const { libp2p } = this.host
    const addrs = libp2p.getMultiaddrs().map((addr) => addr.decapsulateCode(421).bytes)
    const self = encodeProvider(libp2p.peerId.toMultihash().bytes, addrs)
    const messages = lpStream(stream)
    try {
      for (;;) {
        const payload = (await messages.read()).slice()
        const { type, key } = decodeKad(payload)
        this.received.push({ protocol: KAD_PROTOCOL, method: `kad ${type}`, payload, from })
        if (type === KAD.ADD_PROVIDER) continue
        const providers = type === KAD.GET_PROVIDERS ? [self] : []
        await messages.write(Buffer.concat([Buffer.of(8, type), field(2, key), ...providers]))
      }
    } finally {
      await stream.close()
    }
  }
}

/** Returns a valid order, which must not pass as the proof that its sender knows any other name. */
async function orderOfAnotherName() {
  const { peerId: publisher, privateKey } = await newIdentity()
  const content = { cid: cidOf('chunk', sha256(randomBytes(1))), sizeBytes: 1 }
  const terms = { sequence: 1, copies: 0, expiresAtMs: 0, isTtl: false, label: 'data' }
  return signOrder({ ...content, ...terms, publisher }, (bytes) => privateKey.sign(bytes))
}

function decodeKad(bytes: Uint8Array): { type: number; key: Uint8Array } {
  const message = { type: 0, key: new Uint8Array() as Uint8Array }
  for (const fields = reader(bytes); fields.pos < fields.len; ) {
    const tag = fields.uint32()
    if (tag === 0x08) message.type = fields.uint32()
    else if (tag === 0x12) message.key = fields.bytes()
    else fields.skipType(tag & 7)
  }
  return message
}
