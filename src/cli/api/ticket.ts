/** A ticket is one string with everything that `get` needs. `ticket-codec.ts` reads and writes it. */

/** The beginning of every ticket. No CID begins like this. */
export const TICKET_PREFIX = 'dps1'

export interface TicketPublisher {
  peerId: string
  /** Multiaddrs. */
  addrs: string[]
}

export interface Ticket {
  /** Canonical. */
  cid: string
  /** The name of the file or folder, which may be empty. In a parsed ticket it can be any text, including a path. */
  name: string
  publisher: TicketPublisher
}
