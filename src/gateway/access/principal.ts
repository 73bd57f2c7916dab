/** Principals (the identities that make calls) and their permissions. */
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
 * The kind of operation that a call performs:
 * - `probe`: checks whether the node is working
 * - `metrics`: reads the metrics without any access to files. Only for tokens with that purpose
 * - `read`: reads files, paths or the node's state
 * - `write`: changes files or paths
 * - `self`: changes only the caller's own resources, such as sessions or tokens. Read-only tokens
 *   don't have this verb
 * - `local`: makes the node read or write files on its own machine, at paths that the caller
 *   chooses
 * - `manage`: changes the node, its cluster or user permissions, or publishes content
 * - `owner`: changes the settings of this node. Only the owner has this verb, including in a
 *   browser
 * - `login`: logs in another browser or creates an S3 key
 * - `guest`, `view`, `drop`: describes a link, reads its files, or uploads new files to it. Only
 *   for guests with a link
 */
export type Verb =
  | 'probe'
  | 'metrics'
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
  /** Name shown in log lines and the audit log: `owner`, or the name of a user or token. */
  readonly name: string
  /**
   * The party that the principal's connections, calls and memory are charged to. If undefined, the
   * principal counts as an unauthenticated caller; see {@link partyOf}.
   */
  readonly party?: Party | undefined
  /** The kinds of calls that the principal may make. */
  readonly verbs: ReadonlySet<Verb>
  /** The user that the principal belongs to. Undefined for the node's owner. */
  readonly user?: string | undefined
  /** Id of the user, which distinguishes them from a deleted user who had the same name. */
  readonly userId?: number | undefined
  /** Id of the token that the principal authenticated with. */
  readonly token?: string | undefined
  /** Set if that token belongs to a device. */
  readonly isDevice?: true
  /** Id of the browser session that the principal authenticated with. */
  readonly login?: string | undefined
  /** Time at which the principal's access expires, in milliseconds since the epoch. */
  readonly expiresAtMs?: number | undefined
  /**
   * The cluster record that grants the principal's rights. Every commit checks it again. Undefined
   * if the rights don't come from the cluster.
   */
  readonly credential?: Credential | undefined
}

/** The path list of a call that affects the whole node or cluster. */
export const EVERYTHING: readonly string[] = ['/']

const verbs = (...more: Verb[]): ReadonlySet<Verb> => new Set<Verb>(['probe', ...more])

export const ROLE_VERBS: Readonly<Record<UserRole, ReadonlySet<Verb>>> = {
  reader: verbs('read', 'self'),
  writer: verbs('read', 'self', 'write'),
  admin: verbs('read', 'self', 'write', 'manage'),
}

/** The node's owner, authenticated with the node's own token. */
export const OWNER: Principal = {
  name: 'owner',
  party: OWNER_PARTY,
  verbs: verbs('read', 'self', 'write', 'manage', 'owner', 'local', 'login'),
  paths: EVERYTHING,
}
/**
 * The node's owner, authenticated with a browser session. To limit the damage from a stolen cookie,
 * this principal has neither the `local` verb, which web pages don't need, nor `login`, which would
 * let the cookie be exchanged for new ones.
 */
export const BROWSER: Principal = {
  name: 'browser',
  party: { name: 'browser' },
  verbs: verbs(...ROLE_VERBS.admin, 'owner'),
  paths: EVERYTHING,
}
/** A caller that presented no token. */
export const NOBODY: Principal = { name: 'nobody', verbs: verbs(), paths: [] }
/** A caller that presented a token that is not valid on this node. */
export const STRANGER: Principal = { name: 'stranger', verbs: verbs(), paths: [] }

/** Principal for all clients of the IPFS gateway. */
export const IPFS_READER: Principal = { ...NOBODY, name: 'IPFS programs' }

/**
 * Principal for unsigned S3 requests. It has no paths, so it can only do what public buckets allow.
 */
export const ANONYMOUS_READER: Principal = {
  name: 'anonymous',
  verbs: verbs('guest', 'read'),
  paths: [],
}
export const ANONYMOUS_WRITER: Principal = {
  ...ANONYMOUS_READER,
  verbs: verbs('guest', 'write'),
}

/**
 * Returns the party that a principal's resource usage is charged to. All unauthenticated callers
 * share one party, which is subdivided by network.
 */
export function partyOf({ party }: Principal, address: string): Party {
  return party ?? { name: 'strangers', member: `network ${networkOf(address)}`, isVisitor: true }
}

/**
 * Returns a string without spaces that identifies a principal as the owner of open files, locks and
 * unfinished uploads. It is never reused for a later principal, and each token has its own.
 */
export function identityOf({ name, userId = 0 }: Principal): string {
  return `${userId}:${name.replaceAll(' ', ':')}`
}

/** Returns whether the principal stands for an unsigned S3 request. */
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

/**
 * Returns whether the principal is authenticated or is an anonymous S3 client. No other principal
 * can have any rights.
 */
export function isKnown(principal: Principal): boolean {
  return principal !== NOBODY && principal !== STRANGER && principal !== IPFS_READER
}

/** Returns the highest role that the principal's rights cover. */
export function roleOf({ verbs }: Pick<Principal, 'verbs'>): UserRole {
  if (verbs.has('manage')) return 'admin'
  return verbs.has('write') ? 'writer' : 'reader'
}

/** Returns whether the principal can see the whole drive rather than only certain folders. */
export function seesEverything({ paths }: Pick<Principal, 'paths'>): boolean {
  return paths.includes('/')
}

/** How a call uses its paths. */
export interface PathUse {
  /** Additional paths that a write call only reads, such as the source of a copy. */
  readonly sources?: readonly string[] | undefined
  /**
   * Whether the call changes everything below its paths, in which case they must not contain a
   * read-only folder.
   */
  readonly isRecursive?: boolean | undefined
  /**
   * Whether the call limits its results to the principal's scope. If so, the principal may also
   * read the ancestors of its folders.
   */
  readonly isScoped?: boolean | undefined
}

export interface Action extends PathUse {
  readonly verb: Verb
  /**
   * Namespace paths that the call reads or changes, depending on its verb. `/` means that it
   * affects everything.
   */
  readonly paths: readonly string[]
  /** Whether a public bucket allows this action for everyone. */
  readonly isPublic?: boolean | undefined
}

/**
 * Checks whether a principal may perform an action. This is the single authorization point for
 * every call of every protocol.
 *
 * @throws UNAUTHENTICATED if the caller must authenticate first
 * @throws PERMISSION_DENIED if the principal may not perform the action
 */
export function authorise(principal: Principal, action: Action): void {
  const { verb, isPublic } = action
  if (principal === OWNER || verb === 'probe') return
  if (!isKnown(principal)) throw unknownCaller(principal, verb)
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
    throw new DpsError('PERMISSION_DENIED', 'Access Denied', {
      hint: 'this request requires an access key',
    })
  }
  const what = path === '/' ? 'the whole drive' : path.slice(0, 200)
  const who = verb === 'write' ? 'an admin or a writer' : 'someone'
  const ask = path === '/' ? `; ask ${who} who has access to all folders` : ''
  throw new DpsError('PERMISSION_DENIED', `${principal.name} does not have access to ${what}`, {
    hint:
      principal.paths.length === 0
        ? `the folders of ${principal.name} were removed or moved; an admin can grant access again`
        : `${principal.name} can access: ${principal.paths.join(', ')}${ask}`,
  })
}

/**
 * Rejects a change to a read-only folder early. The commit checks each entry again, which also
 * catches folders that contain a read-only folder.
 */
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

/**
 * Returns the caller identity to attach to the metadata commands of this action, or undefined if
 * the principal has no cluster credential.
 */
export function callerOf(
  { credential }: Principal,
  { verb, isPublic = false }: Action,
): Caller | undefined {
  const needs = verb === 'manage' ? verb : isChange(verb) ? 'write' : 'read'
  return credential && { needs, skipsPathCheck: isPublic, ...credential }
}

/** Returns whether a path is one of the principal's folders or lies inside one. */
export function mayUse({ paths }: Pick<Principal, 'paths'>, path: string): boolean {
  return isInScope(paths, path)
}

/**
 * Returns the paths that a principal may change. The scope is empty if the principal doesn't have
 * the `write` verb.
 */
export function writeScopeOf(principal: Principal): WriteScope {
  return new WriteScope(principal.verbs.has('write') ? principal : { paths: [] })
}

/**
 * Returns whether a path is visible to the principal: either {@link mayUse} allows it, or it is an
 * ancestor of one of the principal's folders.
 */
export function canSee({ paths }: Pick<Principal, 'paths'>, path: string): boolean {
  return leadsToScope(paths, path)
}

function unknownCaller(principal: Principal, verb: Verb): DpsError {
  // A guest must not learn whether the link has existed, or why it has stopped working.
  if (verb === 'guest' || verb === 'view' || verb === 'drop') {
    return new DpsError('UNAUTHENTICATED', 'this link is no longer valid', {
      hint: 'ask the person who gave you the link for a new one',
    })
  }
  const what = principal === STRANGER ? 'the token is not valid on this node' : 'no bearer token'
  return new DpsError('UNAUTHENTICATED', `api: ${what}`, {
    hint: 'use the token from api.json in the data directory of the running node, or create one there with: dps-node token create --path FOLDER',
  })
}

function forbidden(principal: Principal, verb: Verb): DpsError {
  const name = principal.isDevice ? 'this device' : principal.name
  if (verb === 'view' || verb === 'drop') {
    return new DpsError('PERMISSION_DENIED', 'this link does not allow that action')
  }
  if (verb === 'owner') {
    return new DpsError('PERMISSION_DENIED', `${name} is not the owner of this node`, {
      hint: 'to log in as the owner, run this on the machine that hosts the node: dps-node web',
    })
  }
  if (verb === 'login') {
    const who = name === BROWSER.name ? 'a browser' : name
    return new DpsError('PERMISSION_DENIED', `api: ${who} can’t create logins or S3 keys`, {
      hint: 'only the owner can do this; run the command without a token on the machine that hosts this node',
    })
  }
  if (verb === 'local') {
    const who = name === BROWSER.name ? 'a browser' : name
    return new DpsError(
      'PERMISSION_DENIED',
      `api: ${who} can’t access local files on this machine`,
      {
        reason: 'NEEDS_UPLOAD',
        hint: 'upload the file instead',
      },
    )
  }
  if (principal.verbs.has('metrics')) {
    return new DpsError('PERMISSION_DENIED', `${name} can read only the metrics`)
  }
  const [message, hintForUser] =
    verb === 'manage'
      ? [`${name} is not an admin`, 'an admin can change this: dps-node user set NAME --role admin']
      : [
          `${name} has read-only access`,
          'an admin can change this: dps-node user set NAME --role writer',
        ]
  const hintForToken = `the permissions of a device or token are fixed; do this on a machine that hosts the drive, or ask an admin for another token: dps-node token create ${verb === 'manage' ? '--admin' : '--path FOLDER'}`
  return new DpsError('PERMISSION_DENIED', message, {
    hint: principal.token === undefined ? hintForUser : hintForToken,
  })
}
