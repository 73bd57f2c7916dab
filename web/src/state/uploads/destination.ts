/** Where the uploads of a page go: into the drive of a person who has logged in, or to a link for guests. */
import { joinPath, listFolder, makeFolder, parentOf } from '../../api/drive'
import { ApiError } from '../../api/rpc'
import { addSharedFile, readShare } from '../../api/share'
import {
  abandonUploads,
  currentEntry,
  hasSameContent,
  type UploadOptions,
  uploadFile,
} from '../../api/upload'
import { sentenceOf } from '../actions'
import { confirmPerson } from '../login'
import { Store } from '../store'
import { groupBy, type UploadItem } from './upload'

type Sending = Pick<UploadOptions, 'signal' | 'onProgress'>

export interface Destination {
  /** Separates the uploads of different people and links in the same browser. */
  readonly sender: string
  /** Maximum number of items that are sent at the same time. */
  readonly runningMax: number
  /** Whether an item can be sent twice without harm, so that uploads may retry by themselves. */
  readonly isIdempotent: boolean
  /** Runs before an upload starts or continues. @throws ApiError if it must not */
  prepare(): Promise<void>
  /**
   * @returns whether the drive had the content already
   * @throws ApiError
   */
  send(folder: string, item: UploadItem, sending: Sending): Promise<boolean>
  /** Returns those of the finished items that are still at the destination, edited or not. @throws ApiError */
  findRemaining(folder: string, items: readonly UploadItem[]): Promise<UploadItem[]>
  /** Frees the parts of unfinished items that have arrived. */
  abandon(folder: string, items: readonly UploadItem[]): void
  /** Returns a sentence about a failure, with advice that the sender can follow. */
  explain(error: ApiError): string
}

const VERSION_MISMATCH = new Set(['already_exists', 'aborted', 'not_found'])
const NO_FOLDER = new Set(['not_found', 'failed_precondition', 'permission_denied'])

function targetOf(folder: string, { path, newPath = path }: UploadItem): string {
  return joinPath(folder, newPath)
}

/** @param user empty for the owner of the node */
export function driveOf(user: string): Destination {
  return {
    sender: `user ${user}`,
    // A browser has six connections to a node. Pictures and listings need some of them.
    runningMax: 3,
    isIdempotent: true,
    prepare: confirmPerson,
    async send(folder, item, sending) {
      const { file, replacedVersion: version = 0 } = item
      const path = targetOf(folder, item)
      if (file === undefined) return makeFolder(path, { parents: true }).then(() => false)
      try {
        return await uploadFile(file, path, { ...sending, version, user })
      } catch (error) {
        if (!(error instanceof ApiError && VERSION_MISMATCH.has(error.code))) throw error
        const entry = await currentEntry(path, sending.signal)
        if ((entry?.version ?? 0) === version) throw error
        // The file that was to be replaced is gone.
        if (entry === undefined) return uploadFile(file, path, { ...sending, version: 0, user })
        // The response to an earlier attempt was lost, or the same file was dropped again.
        if (await hasSameContent(entry, file, sending.signal)) return true
        item.conflictVersion = entry.version
        throw ApiError.nameTaken()
      }
    },
    async findRemaining(folder, items) {
      const remaining: UploadItem[] = []
      for (const [parent, wanted] of groupBy(items, (item) => parentOf(targetOf(folder, item)))) {
        const byPath = groupBy(wanted, (item) => targetOf(folder, item))
        try {
          for await (const entries of listFolder(parent)) {
            for (const entry of entries) {
              remaining.push(...(byPath.get(entry.path) ?? []))
            }
          }
        } catch (error) {
          if (!(error instanceof ApiError && NO_FOLDER.has(error.code))) throw error
        }
      }
      return remaining
    },
    abandon: (folder, items) =>
      abandonUploads(new Set(items.map((item) => targetOf(folder, item))), user),
    explain: sentenceOf,
  }
}

/** The names of the files that this guest has added. */
export const addedByGuest = new Store<readonly string[]>([])

const GUEST_ADVICE: Record<string, string> = {
  offline: 'The connection was lost.',
  unavailable: 'The drive can’t take files now. Try again later.',
  unauthenticated: 'This link has ended, or has a new password. Reload the page.',
}

/** Links take no folders, so the files of a folder arrive side by side. @param link the secret of the link */
export function linkOf(link: string): Destination {
  let roomBytes = Number.POSITIVE_INFINITY
  return {
    sender: `link ${link.slice(-8)}`,
    // The node picks a free name for each file, and two files could get the same one.
    runningMax: 1,
    isIdempotent: false,
    async prepare() {
      roomBytes = (await readShare(link, '')).room?.bytes ?? Number.POSITIVE_INFINITY
    },
    async send(_, { file }, sending) {
      if (file === undefined) return false
      // A browser that is still sending may not show the node's refusal.
      if (file.size > roomBytes) {
        throw new ApiError('out_of_range', 'this link has no room for a file of this size')
      }
      await addSharedFile(link, file, sending)
      roomBytes -= file.size
      addedByGuest.set([...addedByGuest.value, file.name])
      return false
    },
    // Guests can't see the files of the folder.
    findRemaining: async (_, items) => [...items],
    abandon: () => {},
    explain: (error) =>
      GUEST_ADVICE[error.code] ?? `${error.sentence} Tell the person who gave you the link.`,
  }
}
