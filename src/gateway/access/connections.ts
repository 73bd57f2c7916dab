/**
 * The connections of all ports. When there are too many, the party with the most loses one. So a new connection always
 * gets in, and can show whose it is.
 */
import type { Socket } from 'node:net'
import { OWNER_PARTY, type Party } from '../../base/index.js'
import { unmapped } from '../http/addresses.js'
import type { HttpResponse } from '../http/http.js'
import { type Principal, partyOf, STRANGER } from './principal.js'

/** With TLS and a read that waits, a connection takes up to about 200 KiB. */
const CONNECTIONS_MAX = 512
/** Also those that were refused: a client that reads nothing keeps them open. More than all calls that may run. */
const RESPONSES_MAX = 4096
/** Time for the client to read why its calls have ended. */
const ENDED_GRACE_MS = 2_000

/** HTTP/2 wraps the socket in an object that also has these fields. */
type Ends = Pick<Socket, 'remoteAddress' | 'remotePort' | 'localPort'>

export interface CountedConnection {
  /** Who has used it last. The connection of a proxy changes hands. */
  principal: Principal
  party: Party
  /** Whether it has made a request of HTTP. Those of our own client don't. */
  isHttp: boolean
  readonly key: string
  readonly socket: Socket
  /** Those that are not closed, and for whom they are. */
  readonly responses: Map<HttpResponse, Principal>
}

export class Connections {
  readonly #max: number
  readonly #responsesMax: number
  /** The oldest first. */
  readonly #open = new Map<string, CountedConnection>()
  #responses = 0

  constructor(max = CONNECTIONS_MAX, responsesMax = RESPONSES_MAX) {
    this.#max = max
    this.#responsesMax = responsesMax
  }

  /** May destroy this socket or another one. */
  add(socket: Socket): void {
    const key = keyOf(socket)
    const party = partyOf(STRANGER, unmapped(socket.remoteAddress))
    const connection: CountedConnection = {
      key,
      principal: STRANGER,
      party,
      isHttp: false,
      socket,
      responses: new Map(),
    }
    this.#open.set(key, connection)
    socket.once('close', () => {
      this.#forget(connection)
      // Node.js doesn't tell the responses of pipelined requests that wait for their turn.
      setImmediate(() => {
        for (const response of connection.responses.keys()) {
          if (!('stream' in response)) response.destroy().emit('close')
        }
      })
    })
    if (this.#open.size > this.#max) this.#closeOne(() => 1)
  }

  /** Counts a response until it is closed. May destroy a connection. */
  addResponse(ends: Ends, response: HttpResponse): CountedConnection | undefined {
    const connection = this.#open.get(keyOf(ends))
    if (connection === undefined) return undefined
    connection.isHttp = true
    connection.responses.set(response, STRANGER)
    this.#responses++
    response.once('close', () => {
      if (connection.responses.delete(response) && this.#has(connection)) this.#responses--
    })
    if (this.#responses > this.#responsesMax) this.#closeOne(({ responses }) => responses.size)
    return connection
  }

  of(ends: Ends): CountedConnection | undefined {
    return this.#open.get(keyOf(ends))
  }

  /**
   * Closes the connections of principals whose rights have ended, unless others use them meanwhile.
   *
   * @param awaitsAnswer whether the principal still has a call that must answer. Its connections are closed afterwards
   */
  closeThoseOf(
    ended: Pick<ReadonlySet<Principal>, 'has'>,
    awaitsAnswer: (principal: Principal) => boolean = () => false,
  ): void {
    const isEnded = ({ principal, responses }: CountedConnection) =>
      [principal, ...responses.values()].every((one) => principals.has(one))
    const found = [...this.#open.values()].filter(({ principal }) => ended.has(principal))
    const principals = new Set(found.map(({ principal }) => principal))
    if (found.length === 0) return
    const waiting = new Set([...principals].filter(awaitsAnswer))
    for (const principal of waiting) principals.delete(principal)
    setTimeout(() => {
      this.closeThoseOf(waiting, awaitsAnswer)
      for (const { socket } of found.filter(isEnded)) socket.destroy()
    }, ENDED_GRACE_MS).unref()
  }

  #has(connection: CountedConnection): boolean {
    return this.#open.get(connection.key) === connection
  }

  #forget(connection: CountedConnection): void {
    if (!this.#has(connection)) return
    this.#open.delete(connection.key)
    this.#responses -= connection.responses.size
  }

  /** The owner loses only idle connections. A proxy opens a new one when it loses an idle one. */
  #closeOne(weightOf: (connection: CountedConnection) => number): void {
    const closable = [...this.#open.values()].filter(
      (one) => weightOf(one) > 0 && (one.party.name !== OWNER_PARTY.name || isIdle(one)),
    )
    const ofName = heaviest(closable, ({ name }) => name, weightOf)
    const ofMember = heaviest(ofName, ({ member }) => member, weightOf)
    const chosen = ofMember.find(isIdle) ?? ofMember[0]
    if (chosen === undefined) return
    // The `close` event comes later. Until then this connection must not be chosen again.
    this.#forget(chosen)
    chosen.socket.destroy()
  }
}

/** Counts the connection for the principal that has just used it. */
export function assign(connection: CountedConnection, principal: Principal, address: string): void {
  connection.principal = principal
  connection.party = partyOf(principal, address)
}

function isIdle({ isHttp, responses }: CountedConnection): boolean {
  return isHttp && responses.size === 0
}

/** Groups connections by their party, and returns the group with the largest weight. */
function heaviest(
  connections: readonly CountedConnection[],
  groupOf: (party: Party) => string | undefined,
  weightOf: (connection: CountedConnection) => number,
): CountedConnection[] {
  const weights = new Map<string | undefined, number>()
  for (const connection of connections) {
    const group = groupOf(connection.party)
    weights.set(group, (weights.get(group) ?? 0) + weightOf(connection))
  }
  const most = Math.max(...weights.values())
  const [group] = [...weights].find(([, weight]) => weight === most) ?? []
  return connections.filter(({ party }) => groupOf(party) === group)
}

function keyOf({ remoteAddress, remotePort, localPort }: Ends): string {
  return `${remoteAddress} ${remotePort} ${localPort}`
}
