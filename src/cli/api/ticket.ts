/**
 * Types for tickets. A ticket is a single string with everything that `get` needs to fetch a file.
 * See `ticket-codec.ts` for the encoding.
 */

/** The prefix of every ticket. No CID starts with it. */
export const TICKET_PREFIX = 'dps1'

/** The publisher or a holder, as a ticket names it. */
export interface TicketPeer {
  peerId: string
  /** The multiaddrs at which the peer can be dialed. */
  addrs: string[]
}

export interface Ticket {
  /** The CID in canonical form. It is empty in a named ticket. */
  cid: string
  /**
   * Set in a named ticket, which leads to the newest version that the publisher has published under
   * this label. In a parsed ticket it is untrusted.
   */
  label?: string
  /** The secret of that name. A name of 0.5.0 has none. */
  secret?: string | undefined
  /**
   * The name of the file or folder, which may be empty. In a parsed ticket it is untrusted and can
   * be any text, including a path.
   */
  name: string
  publisher: TicketPeer
  /** Other peers that had a copy when the ticket was printed. In a parsed ticket they are untrusted. */
  holders?: TicketPeer[]
}
