/**
 * Parses `CID` and `CID|PATH` arguments. A CID can be in any notation or inside a ticket, and can
 * be followed by a path.
 */
import { shellWord } from '../../base/index.js'
import { isClusterPath } from '../../client/index.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'
import { TICKET_PREFIX, type Ticket, type TicketPeer } from './ticket.js'

export interface Target {
  /** The CID in canonical form. */
  cid: string
  /** The path components below the CID. Empty if the target is the CID itself. */
  names: string[]
  /** The CID and path joined in the form that the API accepts: `<cid>/a/b`. */
  ref: string
  /** The peer that published the CID. Set only if the target was a ticket. */
  publisher?: TicketPeer
  /** The other peers that the ticket names, if the target was one. They are untrusted. */
  holders?: TicketPeer[]
  /**
   * The file or folder name stored in the ticket, if the target was one. It is untrusted and can be
   * any text, including a path.
   */
  ticketName?: string
  /** The label of the name, if the target is one of its versions. It is untrusted. */
  versionOf?: string
  /** Set if the node has already dialled the ticket's peers, to resolve its name. */
  isIntroduced?: boolean
}

/** A named ticket with a path. Its CID is unknown until the name has been resolved. */
export interface NamedTarget extends Omit<Target, 'cid' | 'ref' | 'publisher'> {
  label: string
  /** The name's secret. A name of 0.5.0 has none. */
  secret?: string | undefined
  publisher: TicketPeer
}

/** Minimum length of a CID. A shorter argument is probably a file name. */
const CID_CHARACTERS_MIN = 40

/**
 * Matches a ticket pasted from a message, which may come with a label, a command, quotation marks
 * or trailing punctuation.
 */
const PASTED_TICKET = new RegExp(
  `^(?:[^/]*[\\s\\p{P}<\`])?(${TICKET_PREFIX}[\\sA-Za-z0-9]+)[^/A-Za-z0-9]*$`,
  'u',
)

/**
 * Parses a CID or ticket with an optional path after it. Callers must handle namespace paths before
 * calling this.
 *
 * @throws INVALID_ARGUMENT if `given` is not a CID or a ticket, or is a named ticket
 */
export async function parseTarget(given: string): Promise<Target> {
  const target = await parseAnyTarget(given)
  if ('label' in target) throw hasNoCid(target)
  return target
}

/** Like {@link parseTarget}, but also accepts a named ticket. */
export async function parseAnyTarget(given: string): Promise<Target | NamedTarget> {
  const text = (PASTED_TICKET.exec(given)?.[1] ?? given.trimStart()).replace(/^ipfs:\/\//, '/ipfs/')
  const [root = '', ...names] = text.replace(/^\/ipfs\//, '').split('/')
  // Accept "cid/" and "cid//a", which come from shell completion and typing.
  const path = names.filter((name) => name !== '')
  if (path.some((name) => name === '.' || name === '..')) {
    throw usageError(`${shown(given)}: "." and ".." are not allowed after a CID`)
  }
  if (root.startsWith(TICKET_PREFIX)) {
    const { cid, label, name, ...peers } = (await import('./ticket-codec.js')).parseTicket(root)
    const common = { ...peers, names: path, ticketName: name }
    return label ? { ...common, label } : { ...common, cid, ref: [cid, ...path].join('/') }
  }
  if (root.length < CID_CHARACTERS_MIN && !given.startsWith('ipfs://')) {
    throw usageError(
      `${JSON.stringify(shown(given))} is neither a CID nor a path on the drive`,
      withSlash(given),
    )
  }
  const cid = await canonicalCid(root)
  return { cid, names: path, ref: [cid, ...path].join('/') }
}

/**
 * Returns the canonical form of a CID, or of the CID in a ticket. Throws a usage error if given a
 * path on the drive.
 */
export async function canonicalCid(text: string): Promise<string> {
  if (isClusterPath(text)) {
    throw usageError(
      `${shown(text)} is a path on the drive, but this command takes a CID`,
      `look up the file's CID with: dps-node stat ${shellWord(text)}`,
    )
  }
  if (text.startsWith(TICKET_PREFIX)) {
    const ticket = (await import('./ticket-codec.js')).parseTicket(text)
    if (ticket.label) throw hasNoCid(ticket)
    return ticket.cid
  }
  const { canonical } = await import('./cid.js')
  return canonical(text)
}

function hasNoCid({ label = '' }: Pick<Ticket, 'label'>) {
  return usageError(
    `this ticket follows the name "${shown(label)}", but this command takes the CID of one version`,
    'look up the CID of the newest version with: dps-node stat TICKET',
  )
}

/** Returns `given` if it is a path on the drive, and throws a usage error otherwise. */
export function clusterPath(given: string): string {
  if (isClusterPath(given)) return given
  throw usageError(`${shown(given)} is not a path on the drive`, withSlash(given))
}

function withSlash(given: string): string {
  const rule = "paths on the drive start with '/'"
  return /^[./]/.test(given) ? rule : `${rule}: ${shellWord(`/${shown(given)}`)}`
}
