/** Changes to libp2p's identify service that it has no options for. */
import type { Connection, Stream } from '@libp2p/interface'
import { internalsOf } from './internals.js'

const LEGACY_PAYLOAD_TYPE = '/libp2p/routing-state-record'

interface IdentifyInternals {
  identify(connection: Connection): Promise<unknown>
  _identify(...args: unknown[]): Promise<{ signedPeerRecord?: Uint8Array | undefined }>
}

interface PushInternals {
  handleProtocol(stream: Stream, connection: Connection): Promise<void>
}

interface ResponderInternals extends PushInternals {
  host: { agentVersion: string }
}

/**
 * Makes the agent string in an identify response depend on who asks. Pushed messages keep the one
 * that libp2p was created with. The service must not have been started yet.
 */
export function chooseAgentPerPeer(identify: unknown, agentFor: (peerId: string) => string): void {
  const service = internalsOf<ResponderInternals>(identify, 'identify', {
    handleProtocol: 'function',
    host: 'object',
  })
  const respond: PushInternals['handleProtocol'] = Object.getPrototypeOf(service).handleProtocol
  // Responses overlap, so each gets its own view of the service.
  service.handleProtocol = (stream, connection) => {
    const host = { ...service.host, agentVersion: agentFor(connection.remotePeer.toString()) }
    return respond.call(Object.create(service, { host: { value: host } }), stream, connection)
  }
}

/**
 * rust-libp2p signs its peer records in a legacy format. js-libp2p can't verify them, and then
 * discards the whole identify message, so the peer's protocols stay unknown and it never enters the
 * DHT. See `findings/rust-libp2p-kad.sh`.
 *
 * This treats a peer that sends a legacy record as if it had sent none, so its addresses count as
 * unsigned. If there is a push service, it must not have been started yet.
 */
export function acceptLegacyPeerRecords(services: { identify: unknown; identifyPush?: unknown }) {
  const service = internalsOf<IdentifyInternals>(services.identify, 'identify', {
    identify: 'function',
    _identify: 'function',
  })
  const request = service._identify.bind(service)
  service._identify = async (...args) => {
    const message = await request(...args)
    const isLegacy = Buffer.from(message.signedPeerRecord ?? []).includes(LEGACY_PAYLOAD_TYPE)
    return isLegacy ? { ...message, signedPeerRecord: undefined } : message
  }
  if (services.identifyPush === undefined) return
  const push = internalsOf<PushInternals>(services.identifyPush, 'identify push', {
    handleProtocol: 'function',
  })
  const receive = push.handleProtocol.bind(push)
  // A pushed message can't be changed before it is verified, so ask for the news instead.
  push.handleProtocol = (stream, connection) =>
    receive(stream, connection).catch(async (error) => {
      if (error?.name !== 'InvalidSignatureError') throw error
      await service.identify(connection)
    })
}
