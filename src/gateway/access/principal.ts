/** Principals (the senders of calls) and their rights. */
import { DpsError, type Folders, OWNER_PARTY, type Party, WriteScope } from '../../base/index.js'
import {
  type Caller,
  type Credential,
  isInScope,
  leadsToScope,
  type Rights,
  type UserRole,
} from '../../metadata/index.js'
import { networkOf } from '../../parsing/index.js'

/**
 * The kinds of calls:
 * - `probe`: shows whether the node works
 * - `read`: reads contents, paths or the node's state
 * - `write`: changes contents or paths
 * - `self`: changes only what belongs to the caller, for example its own session or tokens. Not for read-only tokens
 * - `local`: makes the node read or write files of its own machine, at paths that the caller names
 * - `manage`: changes the node, its cluster or the rights of people, or publishes contents
 * - `owner`: changes the settings of this node. Only for its owner, also in a browser
 * - `login`: logs in another browser, or creates an S3 key
 * - `guest`, `view`, `drop`: shows what a link is for, reads its files, or adds new ones. Only for guests with a link
 */
export type Verb =
  | 'probe'
  | 'read'
  | 'write'
  | 'self'
  | 'local'
  | 'manage'
  | 'owner'
  | 'login'
  | 'guest'
  | 'view'
  | 'drop'

export interface Principal extends Folders {
  /** For log lines and the audit log: `owner`, the name of a user, or of a token. */
  readonly name: string
  /** Whose share of connections, calls and memory it uses. Undefined: that of strangers, see {@link partyOf}. */
  readonly party?: Party | undefined
  /** The kinds of calls that it may make. */
  readonly verbs: ReadonlySet<Verb>
  /** The user to whom it belongs. Undefined for the owner of the node. */
  readonly user?: string | undefined
  /** Tells that user from a removed one with the same name. */
  readonly userId?: number | undefined
  /** The id of the token that it has shown. */
  readonly token?: string | undefined
  /** The id of the browser's session that it has shown. */
  readonly login?: string | undefined
  /** After this time the rights end, in milliseconds since the epoch. */
  readonly expiresAtMs?: number | undefined
  /** The record from which it has its rights. Each commit checks it again. Undefined if they don't come from the cluster. */
  readonly credential?: Credential | undefined
}

/** The paths of a call that concerns the whole node or cluster. */
export const EVERYTHING: readonly string[] = ['/']

const verbs = (...more: Verb[]): ReadonlySet<Verb> => new Set<Verb>(['probe', ...more])

export const ROLE_VERBS: Readonly<Record<UserRole, ReadonlySet<Verb>>> = {
  reader: verbs('read', 'self'),
  writer: verbs('read', 'self', 'write'),
  admin: verbs('read', 'self', 'write', 'manage'),
}

/** The owner of the node: has shown its token. */
export const OWNER: Principal = {
  name: 'owner',
  party: OWNER_PARTY,
  verbs: verbs('read', 'self', 'write', 'manage', 'owner', 'local', 'login'),
  paths: EVERYTHING,
}
/**
 * The owner in a browser: has a session of the web app. Web pages don't need the verb `local`, and a stolen
 * cookie must not allow it. With `login`, a stolen cookie could be exchanged for new ones.
 */
export const BROWSER: Principal = {
  name: 'browser',
  party: { name: 'browser' },
  verbs: verbs(...ROLE_VERBS.admin, 'owner'),
  paths: EVERYTHING,
}
/** Has shown no token. */
export const NOBODY: Principal = { name: 'nobody', verbs: verbs(), paths: [] }
/** Has shown a token that is not valid here. */
export const STRANGER: Principal = { name: 'stranger', verbs: verbs(), paths: [] }

/** Anybody who reads from the IPFS gateway. */
export const IPFS_READER: Principal = { ...NOBODY, name: 'IPFS programs' }

/** Anybody who sends an S3 request without a signature. They have no paths, and so only the rights of public buckets. */
export const ANONYMOUS_READER: Principal = {
  name: 'anonymous',
  verbs: verbs('guest', 'read'),
  paths: [],
}
export const ANONYMOUS_WRITER: Principal = {
  ...ANONYMOUS_READER,
  verbs: verbs('guest', 'write'),
}

/** All who have proved nothing share one party, and each network has a part of it. */
export function partyOf({ party }: Principal, address: string): Party {
  return party ?? { name: 'strangers', member: `network ${networkOf(address)}`, isVisitor: true }
}

/** Names the owner of open files, locks and unfinished uploads in one word. No later principal has the same one, and each token has its own. */
export function identityOf({ name, userId = 0 }: Principal): string {
  return `${userId}:${name.replaceAll(' ', ':')}`
}

export function isAnonymous(principal: Principal): boolean {
  return principal === ANONYMOUS_READER || principal === ANONYMOUS_WRITER
}

/** Returns the principal of a program that uses an S3 key. */
export function principalOfKey(
  { name, user, credential }: Pick<Principal, 'name' | 'user' | 'credential'>,
  { role, ...folders }: Rights,
): Principal {
  return {
    name,
    user,
    party: { name: user === undefined ? name : `user ${user}` },
    verbs: role === 'reader' ? verbs('read') : verbs('read', 'write'),
    ...folders,
    credential,
  }
}

/** Whether the principal can have any rights. All but the anonymous ones have proved who they are. */
export function isKnown(principal: Principal): boolean {
  return principal !== NOBODY && principal !== STRANGER && principal !== IPFS_READER
}

/** The most powerful role whose rights the principal has. */
export function roleOf({ verbs }: Pick<Principal, 'verbs'>): UserRole {
  if (verbs.has('manage')) return 'admin'
  return verbs.has('write') ? 'writer' : 'reader'
}

/** Whether the principal may see everything, and not only some folders. */
export function seesEverything({ paths }: Pick<Principal, 'paths'>): boolean {
  return paths.includes('/')
}

/** How a call uses its paths. */
export interface PathUse {
  /** Additional paths that a call only reads, although it changes others. An example is the source of a copy. */
  readonly sources?: readonly string[] | undefined
  /** Whether the call changes everything below its paths, so that they must not contain a read-only folder. */
  readonly isRecursive?: boolean | undefined
  /**
   * Whether the call reads only within the principal's scope. Then the principal may also ask for the folders that lead
   * to its own.
   */
  readonly isScoped?: boolean | undefined
}

export interface Action extends PathUse {
  readonly verb: Verb
  /** Paths of the namespace that the call reads or changes, depending on its verb. `/` if it concerns everything. */
  readonly paths: readonly string[]
  /** Whether a bucket allows it to everybody. */
  readonly isPublic?: boolean | undefined
}

/**
 * Decides whether a principal may do something. Every call of every protocol is checked here, and
 * nowhere else.
 *
 * @throws UNAUTHENTICATED when the caller must first show who it is, PERMISSION_DENIED when this
 * principal may not do it
 */
export function authorise(principal: Principal, action: Action): void {
  const { verb, isPublic } = action
  if (principal === OWNER || verb === 'probe') return
  if (!isKnown(principal)) throw unknownCaller(principal)
  if (!principal.verbs.has(verb)) throw forbidden(principal, verb)
  if (isPublic) return
  if (!seesEverything(principal)) checkInFolders(principal, action)
  if (isChange(verb) && principal.readOnlyPaths?.length) checkWritable(principal, action)
}

function isChange(verb: Verb): boolean {
  return verb === 'write' || verb === 'drop'
}

function checkInFolders(principal: Principal, { verb, paths, sources = [], isScoped }: Action) {
  const may = isScoped ? canSee : mayUse
  const path = [...sources, ...paths].find((path) => !may(principal, path))
  if (path === undefined) return
  if (isAnonymous(principal)) {
    throw new DpsError('PERMISSION_DENIED', 'Access Denied', { hint: 'this needs an access key' })
  }
  const what = path === '/' ? 'everything in the drive' : path.slice(0, 200)
  const who = verb === 'write' ? 'an admin or a writer' : 'somebody'
  const ask = path === '/' ? `; ask ${who} who may use all folders` : ''
  throw new DpsError('PERMISSION_DENIED', `${principal.name} has no access to ${what}`, {
    hint: `${principal.name} may use: ${principal.paths.join(', ')}${ask}`,
  })
}

/** Refuses a change early. The commit checks each entry again, and finds the folders that contain a read-only one. */
function checkWritable(principal: Principal, { paths, isRecursive }: Action): void {
  const writable = new WriteScope(principal)
  const refusal = (message: string) =>
    new DpsError('PERMISSION_DENIED', `${message} read-only for ${principal.user}`, {
      reason: 'READ_ONLY_FOLDER',
      hint: 'an admin can allow changes in this folder',
    })
  for (const path of paths) {
    const shown = path.slice(0, 200)
    if (!writable.has(path)) throw refusal(`${shown} is`)
    const inside = isRecursive && writable.readOnlyFolderIn(path)
    if (inside) throw refusal(`${shown} contains ${inside.slice(0, 200)}, which is`)
  }
}

/** Who the commands of this action name as their caller. */
export function callerOf(
  { credential }: Principal,
  { verb, isPublic = false }: Action,
): Caller | undefined {
  const needs = verb === 'manage' ? verb : isChange(verb) ? 'write' : 'read'
  return credential && { needs, skipsPathCheck: isPublic, ...credential }
}

/** Whether a path is one of the principal's folders, or below it. */
export function mayUse({ paths }: Pick<Principal, 'paths'>, path: string): boolean {
  return isInScope(paths, path)
}

/** Returns the paths that a principal may change. It has none without the verb `write`. */
export function writeScopeOf(principal: Principal): WriteScope {
  return new WriteScope(principal.verbs.has('write') ? principal : { paths: [] })
}

/** Like {@link mayUse}, and true for the folders that lead to those of the principal. */
export function canSee({ paths }: Pick<Principal, 'paths'>, path: string): boolean {
  return leadsToScope(paths, path)
}

function unknownCaller(principal: Principal): DpsError {
  const what = principal === STRANGER ? 'the token is not valid here' : 'no bearer token'
  return new DpsError('UNAUTHENTICATED', `api: ${what}`, {
    hint: 'take the token from api.json in the data directory of the running node, or create one there with: dps-node token create',
  })
}

function forbidden(principal: Principal, verb: Verb): DpsError {
  const { name } = principal
  if (verb === 'view' || verb === 'drop') {
    return new DpsError('PERMISSION_DENIED', 'this link is not for that')
  }
  if (verb === 'owner') {
    return new DpsError('PERMISSION_DENIED', `${name} is not the owner of this node`, {
      hint: 'the owner logs in on the machine of the node, with: dps-node web',
    })
  }
  if (verb === 'login') {
    const who = name === BROWSER.name ? 'a browser' : name
    return new DpsError('PERMISSION_DENIED', `api: ${who} can’t create logins or S3 keys`, {
      hint: 'only the owner can: run the command on the machine of this node, without a token',
    })
  }
  if (verb === 'local') {
    const who = name === BROWSER.name ? 'a browser' : name
    return new DpsError('PERMISSION_DENIED', `api: ${who} can’t name files of this machine`, {
      reason: 'NEEDS_UPLOAD',
      hint: 'upload its bytes instead',
    })
  }
  const [message, hintForUser] =
    verb === 'manage'
      ? [`${name} is not an admin`, 'an admin can change this: dps-node user set NAME --role admin']
      : [`${name} may only read`, 'an admin can change this: dps-node user set NAME --role writer']
  const hintForToken =
    'a device or token keeps its rights; do this on a node, or ask an admin for another token: dps-node token create'
  return new DpsError('PERMISSION_DENIED', message, {
    hint: principal.token === undefined ? hintForUser : hintForToken,
  })
}
