/**
 * Copies the files that the drive is missing from another branch into a folder of their own. Each
 * one is uploaded like any new file, so it gets the drive's redundancy, whatever it had before.
 */
import { createHash, type Hash } from 'node:crypto'
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  DpsError,
  forEachConcurrently,
  isWithin,
  readAhead,
  toDpsError,
} from '../base/index.js'
import { cidOf, cidOfBytes, type FileChunk, fileChunks } from '../content/index.js'
import type { Namespace } from '../drive/index.js'
import {
  type Branch,
  coldParts,
  contentOf,
  DEFAULT_POLICY,
  isBucketName,
  isPublicPolicy,
  listPublicAccess,
  listS3Keys,
  listTokens,
  listUsers,
  type NewerEntry,
  namesInPath,
  newerEntries,
  placeOf,
  plainPath,
  policiesOf,
  policyOfNew,
  purgeOf,
  purges,
  ROOT_DIRECTORY,
  type StateClient,
  statEntry,
  type View,
} from '../metadata/index.js'
import type { SavedBlocks } from './saved-blocks.js'

/** A branch together with the data of its files. */
export interface ReadableBranch extends Branch, Pick<SavedBlocks, 'open'> {}

export interface ImportComponents {
  metadata: StateClient
  namespace: Pick<Namespace, 'putFile' | 'symlink' | 'mkdir' | 'stat'>
}

/**
 * The outcome for one file, with either `into` or `failure`. If `path` is empty, it only reports that
 * another `sizeBytes` have been read.
 */
export interface ImportedFile {
  /** Its path in the branch. */
  path: string
  sizeBytes: number
  /** The folder that has received it. */
  into?: string
  failure?: string
}

export interface ImportNewerOptions extends AbortOptions {
  /** The folder to import into. Defaults to `/recovered-DATE`. */
  into?: string | undefined
  onFile(file: ImportedFile): unknown
}

const FILES_AT_ONCE = 8
const PROGRESS_BYTES = 2 ** 20
const AHEAD_BYTES = 4 * 2 ** 20
/** A file whose path is taken goes to `FOLDER-2`, and so on up to this number. */
const FOLDERS_MAX = 100
const NAME_TAKEN = ['ALREADY_EXISTS', 'FAILED_PRECONDITION', 'ABORTED']

/**
 * Imports the files that `branch` has and the drive is missing. Nothing is overwritten or made
 * public, and the default folder is one that no permission or link names. Repeating an interrupted
 * import copies only the remaining files.
 *
 * @returns the number of files that could not be imported
 * @throws RESOURCE_EXHAUSTED if the drive is full, UNAVAILABLE without a quorum
 */
export async function importNewer(
  components: ImportComponents,
  branch: ReadableBranch,
  { into, onFile, ...options }: ImportNewerOptions,
): Promise<number> {
  const { metadata } = components
  const view = await metadata.read(options)
  const folders = await targetFolders(view, into, options)
  let readBytes = 0
  const importer = new FileImporter(components, branch, view, (sizeBytes) => {
    readBytes += sizeBytes
    if (readBytes < PROGRESS_BYTES) return
    const progress = { path: '', sizeBytes: readBytes }
    readBytes = 0
    return onFile(progress)
  })
  await copyPurges(metadata, branch, view, options)
  let failed = 0
  for await (const batch of newerEntries(branch, { view }, options)) {
    await forEachConcurrently(FILES_AT_ONCE, batch, async (entry) => {
      const file = { path: entry.path, sizeBytes: entry.info.sizeBytes }
      try {
        await onFile({ ...file, into: await importer.copy(entry, folders, options) })
      } catch (error) {
        if (toDpsError(error).code === 'RESOURCE_EXHAUSTED') throw error
        // This throws if the drive is at fault, and not the file.
        await metadata.read(options)
        failed++
        await onFile({
          ...file,
          failure: whyUnreadable(branch, entry) ?? toDpsError(error).message,
        })
      }
    })
  }
  return failed
}

/**
 * Records the branch's purges of files that the drive does not have, so that an older member of the
 * same branch can't bring them back.
 */
async function copyPurges(
  metadata: StateClient,
  branch: Branch,
  drive: View,
  options: AbortOptions,
) {
  for (const { fileId, by } of await purges(branch.view)) {
    const isStored = [drive, branch.view].some((view) => contentOf(view, fileId) !== undefined)
    if (isStored || purgeOf(drive, fileId) !== undefined) continue
    await metadata.execute({ type: 'purge', fileId, entries: [], versions: [], by }, options)
  }
}

function whyUnreadable({ view }: Branch, { info }: NewerEntry): string | undefined {
  const [cold] = info.fileId === undefined ? [] : coldParts(view, info.fileId)
  return cold && `it is only in the vault ${cold.vault}; add its location to the command`
}

/** Returns the folders to import into, in order. Only one that was chosen can be shared by name. */
export async function targetFolders(view: View, into: string | undefined, options: AbortOptions) {
  const first = plainPath(into ?? `/recovered-${new Date().toISOString().slice(0, 10)}`)
  const all = Array.from({ length: FOLDERS_MAX }, (_, at) =>
    at === 0 ? first : `${first === '/' ? '/recovered' : first}-${at + 1}`,
  )
  const granted = [
    ...(await listUsers(view, options)).flatMap((user) => [
      ...user.paths,
      ...(user.readOnlyPaths ?? []),
    ]),
    ...(await listTokens(view, options)).flatMap(({ paths }) => paths),
    ...(await listS3Keys(view, options)).map(({ path }) => path),
    ...[...(await listPublicAccess(view, options)).keys()].map((name) => `/${name}`),
  ]
  const isChosen = (folder: string) => into !== undefined && folder === first
  return all.filter((folder) => isChosen(folder) || !granted.some((path) => isWithin(path, folder)))
}

class FileImporter {
  readonly #namespace: ImportComponents['namespace']
  readonly #branch: ReadableBranch
  readonly #drive: View
  readonly #onRead: (sizeBytes: number) => unknown
  readonly #folders = new Map<string, Promise<unknown>>()

  constructor(
    { namespace }: ImportComponents,
    branch: ReadableBranch,
    drive: View,
    onRead: (sizeBytes: number) => unknown,
  ) {
    this.#onRead = onRead
    this.#namespace = namespace
    this.#branch = branch
    this.#drive = drive
  }

  /** Copies an entry into the first folder in which its path is free, and returns that folder. */
  async copy(entry: NewerEntry, folders: readonly string[], options: AbortOptions) {
    let failure: unknown = new DpsError('ALREADY_EXISTS', 'no folder is available for it')
    for (const folder of folders) {
      try {
        await this.#copyInto(folder, entry, options)
        return folder
      } catch (error) {
        if (!NAME_TAKEN.includes(toDpsError(error).code)) throw error
        failure = error
      }
    }
    throw failure
  }

  async #copyInto(folder: string, entry: NewerEntry, options: AbortOptions): Promise<void> {
    const { info, names } = entry
    const pathTo = (depth: number) => plainPath([folder, ...names.slice(0, depth)].join('/'))
    for (let depth = folder === '/' ? 1 : 0; depth < names.length; depth++) {
      const path = pathTo(depth)
      const made =
        this.#folders.get(path) ??
        this.#namespace.mkdir(path, { parents: true, ...this.#folderOf(entry, depth) }, options)
      this.#folders.set(path, made)
      await made
    }
    const path = pathTo(names.length)
    const common = { attributes: info.attributes, version: 0 }
    if (info.fileId === undefined) {
      await this.#namespace.symlink(info.target ?? '', path, common, options)
      return
    }
    const hash = createHash('sha256')
    const bytes = this.#bytesOf(cidOfBytes(info.fileId), info.sizeBytes, hash, options)
    // A file that was assembled from parts gets a new CID, so only its hash shows that it is there.
    const there = await this.#namespace.stat(path, options).catch(() => undefined)
    if (there?.sha256 !== undefined && there.sizeBytes === info.sizeBytes) {
      for await (const _ of bytes);
      if (hash.digest().equals(there.sha256)) return
      throw new DpsError('ALREADY_EXISTS', `${path} already exists`)
    }
    const how = { exactly: true, policy: this.#privatePolicy(path), sha256: () => hash.digest() }
    await this.#namespace.putFile(bytes, path, { ...common, ...how }, options)
  }

  /** Folders keep their permission bits, which matter in a mount that other users can access. */
  #folderOf({ path }: NewerEntry, depth: number) {
    const names = namesInPath(path).slice(0, depth)
    if (isBucketName(names[0])) return { attributes: { mode: 0o700 } }
    const { attributes } = statEntry(this.#branch.view, { directoryId: ROOT_DIRECTORY, names })
    const { mode, uid, gid } = attributes
    return { attributes: { mode, uid, gid } }
  }

  /** Returns `default`, or a private policy with the same redundancy if that would be public. */
  #privatePolicy(path: string): string {
    const inherited = policyOfNew(this.#drive, placeOf(path))
    if (!isPublicPolicy(this.#drive, inherited)) return DEFAULT_POLICY
    const { needed, shards } = policiesOf(this.#drive)(inherited)
    return needed === 1 ? `${shards}-copies` : `${needed}+${shards - needed}`
  }

  async *#bytesOf(cid: CID, sizeBytes: number, hash: Hash, options: AbortOptions) {
    if (sizeBytes === 0) return
    const { load, close } = this.#branch.open(cid)
    const read = ({ digest, offset }: FileChunk) => load(cidOf('chunk', digest), { offset })
    try {
      const chunks = fileChunks(cid, load, { ...options, rawSizeBytes: sizeBytes })
      for await (const bytes of readAhead(chunks, read, AHEAD_BYTES, (chunk) => chunk.sizeBytes)) {
        hash.update(bytes)
        await this.#onRead(bytes.length)
        yield bytes
      }
    } finally {
      close?.()
    }
  }
}
