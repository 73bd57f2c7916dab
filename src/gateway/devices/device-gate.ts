/**
 * Lets devices use the API over libp2p. A peer must first present a device token. Without one it
 * gets only a rejection, so the API stays closed to strangers regardless of the address that the
 * node listens on.
 */
import type { Duplex } from 'node:stream'
import type { Stream } from '@libp2p/interface'
import {
  DEVICE_API_PROTOCOL,
  DEVICE_PROTOCOL,
  type DeviceHello,
  decodeHello,
  encodeNotice,
  NOTICE_EVERY_MS,
  type NodeNotice,
} from '../../api-protocol/index.js'
import { DpsError, type Part, toDpsError, type WallClock, withDeadline } from '../../base/index.js'
import type { AccessToken, DeviceContacts } from '../../metadata/index.js'
import { type Host, messagesOf, type StreamMessages, StreamSocket } from '../../network/index.js'
import { type Log, newRequestId } from '../../observability/index.js'
import { tokenWithSecret } from '../access/principals.js'
import type { UserControl } from '../services.js'
import type { ClusterFacts } from './cluster-facts.js'

export interface DeviceGateComponents {
  host: Pick<Host, 'handle' | 'unhandle' | 'admitDevice'>
  people: Pick<UserControl, 'token' | 'isRevoked' | 'catchUp' | 'change' | 'onChange'>
  facts: Pick<ClusterFacts, 'clusterId' | 'hasQuorum' | 'isWitness' | 'nodes'>
  contacts: Pick<DeviceContacts, 'connected' | 'keepOnly'>
  /**
   * Serves an API connection.
   *
   * @param from identifies the sender in logs and rate limits
   */
  serve(socket: Duplex, from: string): void
  /** The cluster's clock. */
  clock: WallClock
  log: Log
}

const HELLO_BYTES_MAX = 1024
/** Timeout for receiving a device's request and committing it in the cluster. */
const REQUEST_TIMEOUT_MS = 20_000
/**
 * How long a device that has only an invitation may use the relay. This must outlast the join,
 * which consumes the invitation.
 */
const INVITED_MS = 60_000
/**
 * Maximum number of sessions per device (each process opens one). Beyond this, a new session evicts
 * the oldest, which may be left over from a previous network.
 */
const SESSIONS_MAX = 32
/**
 * Maximum number of API connections across all devices of one user. Unlike a TCP socket, each can
 * buffer 2 MiB of unread data in this process.
 */
const SOCKETS_MAX = 128
/** Time allowed for sending the final notice before a stream is aborted. */
const CLOSE_MS = 2_000

/** An open stream on which a peer has presented a valid token. */
interface Session {
  peerId: string
  token: AccessToken
  sockets: Set<StreamSocket>
  /** Closes the session if its token has expired or been revoked. */
  check(): void
  end(): void
}

type LastNotice = Parameters<typeof encodeNotice>[0]

/**
 * Authenticates devices, sends them periodic notices, and hands their API streams to the gateway.
 */
export class DeviceGate implements Part {
  readonly serviceId = 'devices'
  readonly #components: DeviceGateComponents
  /** Open sessions, oldest first. */
  readonly #sessions = new Set<Session>()
  #unhook: (() => void) | undefined

  constructor(components: DeviceGateComponents) {
    this.#components = components
  }

  /** Registers the device protocols and starts watching for revoked tokens. */
  async start(): Promise<void> {
    const { host, people, contacts } = this.#components
    this.#unhook = people.onChange(() => {
      for (const session of this.#sessions) session.check()
      contacts.keepOnly((id) => people.token(id) !== undefined)
    })
    await host.handle(DEVICE_PROTOCOL, (stream, peerId) => void this.#greet(stream, peerId), {
      maxInboundStreams: 2,
      maxOutboundStreams: 0,
    })
    await host.handle(DEVICE_API_PROTOCOL, (stream, peerId) => this.#carry(stream, peerId), {
      maxInboundStreams: SOCKETS_MAX,
      maxOutboundStreams: 0,
    })
  }

  /** Unregisters the device protocols and closes all sessions. */
  async stop(): Promise<void> {
    const { host } = this.#components
    this.#unhook?.()
    this.#unhook = undefined
    await Promise.all([host.unhandle(DEVICE_PROTOCOL), host.unhandle(DEVICE_API_PROTOCOL)])
    for (const session of this.#sessions) session.end()
  }

  async #greet(stream: Stream, peerId: string): Promise<void> {
    const messages = messagesOf(stream, HELLO_BYTES_MAX)
    try {
      await withDeadline(REQUEST_TIMEOUT_MS, 'the request of a device', async (signal) => {
        const hello = decodeHello(await messages.read({ signal }))
        await stream.closeRead({ signal })
        const found = await this.#identify(hello, signal)
        if (typeof found === 'string') return finish(stream, messages, { verdict: found })
        if (stream.status !== 'open' || this.#unhook === undefined) return finish(stream, messages)
        if (hello.join === undefined && !hello.leave) {
          return this.#open(stream, messages, peerId, found)
        }
        await this.#change(hello, found, signal)
        finish(stream, messages, { verdict: 'accepted' })
      })
    } catch (err) {
      this.#components.log.debug({ peer: peerId, err }, 'device request failed')
      const { code, message } = toDpsError(err)
      // NOT_FOUND means that another device used the same code first.
      const isUsed = code === 'NOT_FOUND'
      finish(stream, messages, isUsed ? { verdict: 'unknown' } : { verdict: 'failed', message })
    }
  }

  /**
   * Returns the token record of a device, or the verdict with which to reject it.
   *
   * @throws UNAVAILABLE if the token is unknown and this node has no quorum, so its state may be
   *   stale
   */
  async #identify(
    { token: text, clusterId }: DeviceHello,
    signal: AbortSignal,
  ): Promise<AccessToken | NodeNotice['verdict']> {
    const { people, facts } = this.#components
    const find = () => {
      const token = tokenWithSecret(people, text)
      return token?.device !== undefined && this.#isValid(token) ? token : undefined
    }
    // Accept a valid token even if the cluster id differs, because a recovered cluster has a new id
    // but the same tokens.
    const token = find()
    if (token !== undefined) return token
    if (clusterId !== facts.clusterId) return 'otherCluster'
    if (!facts.hasQuorum) throw new DpsError('UNAVAILABLE', 'this node has no quorum')
    await people.catchUp({ signal })
    return find() ?? 'unknown'
  }

  #isValid({ id, expiresAtMs }: AccessToken): boolean {
    const { people, clock } = this.#components
    if (expiresAtMs !== 0 && expiresAtMs <= clock.now()) return false
    return !people.isRevoked({ kind: 'token', id, version: 0 })
  }

  async #change({ join }: DeviceHello, token: AccessToken, signal: AbortSignal): Promise<void> {
    const { people } = this.#components
    const { id, secretHash: codeHash } = token
    const from = senderOf(token)
    const actor = () => ({ who: `token ${id}`, account: accountOf(token), from, callId })
    const callId = newRequestId()
    const options = { signal, actor }
    if (join === undefined) await people.change({ type: 'removeTokens', ids: [id] }, options)
    else await people.change({ type: 'joinDevice', id, codeHash, ...join }, options)
  }

  #open(stream: Stream, messages: StreamMessages, peerId: string, token: AccessToken): void {
    const { host, facts, contacts } = this.#components
    const same = [...this.#sessions].filter((other) => other.token.id === token.id)
    if (same.length >= SESSIONS_MAX) same[0]!.end()
    const isInvited = token.device === 'invited'
    const { clusterId } = facts
    const end = (notice?: LastNotice) => {
      if (!this.#sessions.delete(session)) return
      finish(stream, messages, notice)
      // The notice must arrive before the calls fail, so that the device knows why they failed.
      for (const socket of session.sockets) socket.destroyQuietly(notice ? CLOSE_MS : 0)
      for (const undo of undos) undo()
    }
    const check = () => {
      if (isInvited || this.#isValid(token)) return
      const isCertain = facts.clusterId === clusterId && facts.hasQuorum
      end(isCertain ? { verdict: 'unknown' } : undefined)
    }
    const session: Session = { peerId, token, sockets: new Set(), check, end: () => end() }
    let toldNodes = ''
    const notify = () => {
      check()
      if (!this.#sessions.has(session) || stream.writeBufferLength > 0) return
      const { hasQuorum, isWitness } = facts
      const all = facts.nodes()
      const text = JSON.stringify(all)
      const nodes = text === toldNodes ? [] : all
      toldNodes = text
      const notice = { clusterId: facts.clusterId, hasQuorum, isWitness, name: token.label, nodes }
      messages.write(encodeNotice({ verdict: 'accepted', ...notice })).catch(session.end)
    }
    const notices = setInterval(notify, NOTICE_EVERY_MS)
    const expiry = isInvited ? setTimeout(session.end, INVITED_MS) : undefined
    const undos = [
      host.admitDevice(peerId),
      ...(isInvited ? [] : [contacts.connected(token.id)]),
      () => clearInterval(notices),
      () => clearTimeout(expiry),
    ]
    this.#sessions.add(session)
    stream.addEventListener('close', session.end, { once: true })
    notify()
  }

  #carry(stream: Stream, peerId: string): void {
    const sessions = [...this.#sessions]
    const session = sessions.findLast((one) => one.peerId === peerId)
    if (session?.token.device !== 'joined') {
      stream.abort(new DpsError('PERMISSION_DENIED', 'this peer is not a device'))
      return
    }
    const account = accountOf(session.token)
    const open = sessions
      .filter(({ token }) => accountOf(token) === account)
      .reduce((sum, { sockets }) => sum + sockets.size, 0)
    if (open >= SOCKETS_MAX) {
      stream.abort(new DpsError('RESOURCE_EXHAUSTED', 'too many connections'))
      return
    }
    const socket = new StreamSocket(stream)
    session.sockets.add(socket)
    socket.once('close', () => session.sockets.delete(socket))
    this.#components.serve(socket, senderOf(session.token))
  }
}

/**
 * Sends a final notice, if there is one, and aborts the stream even if the peer keeps its side
 * open.
 */
function finish(stream: Stream, messages: StreamMessages, notice?: LastNotice): void {
  const abort = () => stream.abort(new DpsError('CANCELLED', 'the session has ended'))
  if (notice === undefined || stream.status !== 'open') abort()
  else {
    messages.write(encodeNotice(notice)).catch(abort)
    setTimeout(abort, CLOSE_MS).unref()
  }
}

function accountOf({ id, user }: AccessToken): string {
  return user === '' ? `token ${id}` : `user ${user}`
}

/**
 * Returns the sender address to use for a device. It is not an IP address, so it can't be mistaken
 * for this machine or a trusted proxy.
 */
function senderOf({ id }: AccessToken): string {
  return `device ${id}`
}
