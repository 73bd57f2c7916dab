/**
 * Finds out who else can read a folder, so that a restore can avoid giving files to new readers
 * (see `restore-places.ts`). Readers are opaque keys that are only compared with each other.
 */
import { type AbortOptions, pathNames, pathPrefix } from '../../base/index.js'
import { isPublicPolicy } from '../contents/index.js'
import {
  type DirectoryId,
  folderPolicy,
  isBucketName,
  isInScope,
  pathOfNames,
  patternsOf,
  publicAccessOf,
  ROOT_DIRECTORY,
  readEntry,
} from '../namespace/index.js'
import type { Caller, CallerOptions, Getter, View } from '../state-machine/index.js'
import {
  type AccessToken,
  credentialKey,
  isMissing,
  listS3Keys,
  listTokens,
  listUsers,
  loginVersion,
  pastAccess,
  readGrants,
  readToken,
  readUser,
  rightsOfUser,
  scopeOfCaller,
} from '../users/index.js'

/** The moment from which something is restored. */
export interface RestoredMoment {
  index: number
  timeMs: number
  /** The state that was sealed at that moment, if there is one. */
  state?: Getter
  /** If a single version is restored, its path at that moment. Its folders may have moved since. */
  path?: string
}

/** The reader that stands for everybody who can read a folder because of its storage policy. */
export const PUBLIC_READER = 'public policy'

interface Holder {
  credential: Caller
  createdAtMs: number
  isLink?: boolean
}

/**
 * The users, tokens, links, S3 keys, bucket policies and public storage policies through which
 * people other than the caller can read folders. It omits credentials for the whole drive, because
 * no choice of folder affects them. An upload link counts, because it can be turned into a link for
 * viewing.
 */
export class FolderReaders {
  readonly #view: View
  readonly #holders = new Map<string, Holder>()
  /** The holders of each granted path, by its prefix. */
  readonly #granted = new Map<string, string[]>()
  /** The holders of single files and of key prefixes, by the prefix of their folder or bucket. */
  readonly #inside = new Map<string, string[]>()

  private constructor(view: View) {
    this.#view = view
  }

  /** Reads the credentials of everybody except the caller. Later changes to them are not noticed. */
  static async read(view: View, options: AbortOptions & CallerOptions): Promise<FolderReaders> {
    const { caller } = options
    const callerToken = caller?.kind === 'token' ? readToken(view, caller.id) : undefined
    const self = caller?.kind === 'user' ? caller.id : callerToken?.user || undefined
    const isOwn = (token: AccessToken | undefined): boolean =>
      token !== undefined &&
      (token.id === callerToken?.id ||
        (token.device !== undefined && token.user === self) ||
        (token.parent !== '' && isOwn(readToken(view, token.parent))))
    const reading = (kind: Caller['kind'], id: string, version = 0): Caller => {
      return { kind, id, version, needs: 'read', skipsPathCheck: false }
    }
    const readers = new FolderReaders(view)
    const limited = new Set<string | undefined>()
    for (const user of await listUsers(view, options)) {
      const credential = reading('user', user.name, loginVersion(user))
      if (user.name !== self && readers.#add({ credential, createdAtMs: 0 })) limited.add(user.name)
    }
    // A user who was added above stands for their tokens and keys, which can't read more.
    for (const token of await listTokens(view, options)) {
      const isLink = token.share !== undefined
      if (!isLink && (limited.has(token.user) || isOwn(token))) continue
      readers.#add({ credential: reading('token', token.id), isLink, ...token })
    }
    for (const key of await listS3Keys(view, options)) {
      if (!limited.has(key.user)) readers.#add({ credential: reading('s3Key', key.id), ...key })
    }
    return readers
  }

  /** Indexes a holder's paths. Returns false if it can read the whole drive. */
  #add(holder: Holder): boolean {
    const view = this.#view
    const paths = scopeOfCaller(view, holder.credential)!
    if (paths.includes('/')) return false
    const key = credentialKey(holder.credential)
    this.#holders.set(key, holder)
    const note = (index: Map<string, string[]>, names: readonly string[]) => {
      const prefix = pathPrefix(names.join('/'))
      if (!index.get(prefix)?.push(key)) index.set(prefix, [key])
    }
    for (const path of paths) {
      // A grant whose folder was deleted doesn't apply to another folder that takes its name.
      const { vacancy } = readGrants(view, key)?.find((grant) => grant.path === path) ?? {}
      const wasFile = holder.isLink && vacancy?.folderId === undefined
      if (vacancy !== undefined && !wasFile && isMissing(view, path)) continue
      const names = pathNames(path)
      note(this.#granted, names)
      const ids = folderIdsAlong(view, names)
      if (ids.length === names.length) continue
      const isInBucket = ids.length === 0 && !isMissing(view, path)
      note(this.#inside, names.slice(0, isInBucket ? 1 : -1))
    }
    return true
  }

  /** Returns who can read everything in a folder, or could once it has been created. */
  ofAll(names: readonly string[]): string[] {
    const plain = pathNames(pathOfNames(names))
    const granted = plain.flatMap(
      (_, at) => this.#granted.get(pathPrefix(plain.slice(0, at + 1).join('/'))) ?? [],
    )
    const nearest = folderIdsAlong(this.#view, names).at(-1) ?? ROOT_DIRECTORY
    const isPublic = isPublicPolicy(this.#view, folderPolicy(this.#view, nearest).policy)
    const covers = (pattern: string, folder: string) =>
      pattern.endsWith('*') && folder.startsWith(pattern.slice(0, -1))
    return [...granted, ...(isPublic ? [PUBLIC_READER] : []), ...this.#anonymous(names, covers)]
  }

  /** Returns who was given exactly this path, and not a folder above it. */
  ofPath(names: readonly string[]): string[] {
    return this.#granted.get(pathPrefix(pathNames(pathOfNames(names)).join('/'))) ?? []
  }

  /** Checks whether a reader is a link that already existed at an earlier moment. */
  wasLink(reader: string, { timeMs }: RestoredMoment): boolean {
    const holder = this.#holders.get(reader)
    return holder?.isLink === true && holder.createdAtMs < timeMs
  }

  /** Like {@link ofAll}, but includes those who can read only some of the folder's own files. */
  ofAny(names: readonly string[]): string[] {
    const reaches = (pattern: string, folder: string) =>
      pattern.startsWith(folder) &&
      (isBucketName(names[0]) || !pattern.includes('/', folder.length))
    const inside = this.#inside.get(pathPrefix(pathOfNames(names))) ?? []
    return [...this.ofAll(names), ...inside, ...this.#anonymous(names, reaches)]
  }

  /** Returns a key for each pattern of a public bucket that applies to a folder. */
  #anonymous(
    [top = '', ...below]: readonly string[],
    applies: (pattern: string, folder: string) => boolean,
  ): string[] {
    const { policy, hasPublicAcl } = publicAccessOf(this.#view, top)
    const listed = [...patternsOf(policy.grants, 'ListBucket'), ...(hasPublicAcl ? [''] : [])]
    return [
      ...patternsOf(policy.grants, 'GetObject').map((pattern) => ['get', pattern] as const),
      ...listed.map((prefix) => ['list', prefix.replace(/\*?$/, '*')] as const),
    ]
      .filter(([, pattern]) => applies(pattern, [...below, ''].join('/')))
      .map(([action, pattern]) => `bucket ${top} ${action} ${pattern}`)
  }

  /**
   * Checks whether a reader is known to have had access to a path at an earlier moment, and may
   * still see that part of the past. A user may see more of the past than they had access to, so
   * only a sealed state can show it for them.
   */
  hadAccess(reader: string, path: string, { index, timeMs, state }: RestoredMoment): boolean {
    const holder = this.#holders.get(reader)
    if (holder === undefined || holder.isLink) return false
    const { credential, createdAtMs } = holder
    if (!pastAccess(this.#view, credential)(path, index)) return false
    if (credential.kind !== 'user') return createdAtMs <= timeMs
    const then = state && readUser(state, credential.id)
    if (then === undefined || then.id !== readUser(this.#view, credential.id)?.id) return false
    return isInScope(rightsOfUser(then).paths, path)
  }
}

/** Returns the ids of the folders along a path, from the top level for as far as they exist. */
export function folderIdsAlong(state: Getter, names: readonly string[]): DirectoryId[] {
  const ids: DirectoryId[] = []
  for (const name of names) {
    const entry = readEntry(state, ids.at(-1) ?? ROOT_DIRECTORY, name)
    if (entry?.kind !== 'directory') break
    ids.push(entry.directoryId)
  }
  return ids
}

/** Returns the id of the folder at a path, or undefined if there is no such folder. */
export function folderIdAt(state: Getter, names: readonly string[]): DirectoryId | undefined {
  return names.length === 0 ? ROOT_DIRECTORY : folderIdsAlong(state, names)[names.length - 1]
}
