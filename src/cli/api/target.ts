/** Parses the arguments `CID` and `CID|PATH`. A CID may have any notation or be in a ticket, and names may follow it. */
import { shellWord } from '../../base/index.js'
import { isClusterPath } from '../../client/index.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'
import { TICKET_PREFIX, type TicketPublisher } from './ticket.js'

export interface Target {
  /** Canonical. */
  cid: string
  /** The names below the CID. Empty for the CID itself. */
  names: string[]
  /** Both together, as the API accepts them: `<cid>/a/b`. */
  ref: string
  /** Only for a ticket: the peer that has published the CID. */
  publisher?: TicketPublisher
  /** Only for a ticket: the name of the file or folder. It can be any text, including a path. */
  ticketName?: string
}

/** A shorter text can't be a CID. It is probably the name of a file. */
const CID_CHARACTERS_MIN = 40

/** A ticket as it is copied from a message: with its label or command, quotation marks, or the punctuation after it. */
const PASTED_TICKET = new RegExp(
  `^(?:[^/]*[\\s\\p{P}<\`])?(${TICKET_PREFIX}[\\sA-Za-z0-9]+)[^/A-Za-z0-9]*$`,
  'u',
)

/** @throws INVALID_ARGUMENT if `given` is no CID; callers check for paths of the namespace first */
export async function parseTarget(given: string): Promise<Target> {
  const text = (PASTED_TICKET.exec(given)?.[1] ?? given.trimStart()).replace(/^ipfs:\/\//, '/ipfs/')
  const [root = '', ...names] = text.replace(/^\/ipfs\//, '').split('/')
  // "cid/" and "cid//a" are how shells complete and people type.
  const path = names.filter((name) => name !== '')
  if (path.some((name) => name === '.' || name === '..')) {
    throw usageError(`${shown(given)}: "." and ".." are not allowed after a CID`)
  }
  if (root.startsWith(TICKET_PREFIX)) {
    const { cid, name, publisher } = (await import('./ticket-codec.js')).parseTicket(root)
    return { cid, names: path, ref: [cid, ...path].join('/'), publisher, ticketName: name }
  }
  if (root.length < CID_CHARACTERS_MIN && !given.startsWith('ipfs://')) {
    throw usageError(
      `${JSON.stringify(shown(given))} is neither a CID nor a path of the cluster`,
      withSlash(given),
    )
  }
  const cid = await canonicalCid(root)
  return { cid, names: path, ref: [cid, ...path].join('/') }
}

/** For commands that accept only a CID. */
export async function canonicalCid(text: string): Promise<string> {
  if (isClusterPath(text)) {
    throw usageError(
      `${shown(text)} is a path of the cluster, but this command takes a CID`,
      `a file's CID shows with: dps-node stat ${shellWord(text)}`,
    )
  }
  if (text.startsWith(TICKET_PREFIX))
    return (await import('./ticket-codec.js')).parseTicket(text).cid
  const { canonical } = await import('./cid.js')
  return canonical(text)
}

/** For commands that accept only a path of the cluster. */
export function clusterPath(given: string): string {
  if (isClusterPath(given)) return given
  throw usageError(`${shown(given)} is not a path of the cluster`, withSlash(given))
}

function withSlash(given: string): string {
  const rule = "cluster paths start with '/'"
  return /^[./]/.test(given) ? rule : `${rule}: ${shellWord(`/${shown(given)}`)}`
}
