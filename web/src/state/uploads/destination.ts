/** Upload destinations: either the logged-in user's drive or an upload-only guest link. */
import { joinPath, listFolder, makeFolder, parentOf } from '../../api/drive'
import type { Sending } from '../../api/known'
import { ApiError, isMultiplexed } from '../../api/rpc'
import { addSharedFile, readShare } from '../../api/share'
import { abandonUploads, currentEntry, hasSameContent, uploadFile } from '../../api/upload'
import { sentenceOf } from '../actions'
import { confirmPerson } from '../login'
import { Store } from '../store'
import { guestName } from './guest-name'
import { groupBy, type UploadItem } from './upload'
import { FEW_CONNECTIONS, MULTIPLEXED, ONE_AT_A_TIME, type WindowSize } from './window'

export interface Destination {
  /**
   * Identifies the user or link, to keep their uploads separate from others in the same browser.
   */
  readonly sender: string
  /** How much may be uploaded concurrently. It is known after {@link prepare}. */
  readonly window: WindowSize
  /** Whether sending an item twice is harmless, so that uploads can be retried automatically. */
  readonly isIdempotent: boolean
  /**
   * Runs the checks that are needed before an upload starts or resumes.
   *
   * @throws ApiError if the upload must not proceed
   */
  prepare(): Promise<void>
  /**
   * Uploads a file, or creates a folder, below `folder`.
   *
   * @returns true if the drive already had the file's content
   * @throws ApiError
   */
  send(folder: string, item: UploadItem, sending: Sending): Promise<boolean>
  /**
   * Returns the uploaded items that still exist at the destination, even if they have been edited
   * since.
   *
   * @throws ApiError
   */
  findRemaining(folder: string, items: readonly UploadItem[]): Promise<UploadItem[]>
  /** Deletes the partial data of unfinished items from the destination. */
  abandon(folder: string, items: readonly UploadItem[]): void
  /** Returns a user-facing message for an error, with advice that the uploader can act on. */
  explain(error: ApiError): string
}

/** Maximum number of concurrent listings. Each one reserves several megabytes on the node. */
const LISTINGS_MAX = 4
const VERSION_MISMATCH = new Set(['already_exists', 'aborted', 'not_found'])
const NO_FOLDER = new Set(['not_found', 'failed_precondition', 'permission_denied'])

function targetOf(folder: string, { path, newPath = path }: UploadItem): string {
  return joinPath(folder, newPath)
}

/**
 * Returns the destination that uploads into the drive as the given user.
 *
 * @param user the user's name, or an empty string for the node's owner
 */
export function driveOf(user: string): Destination {
  let window = FEW_CONNECTIONS
  return {
    sender: `user ${user}`,
    get window() {
      return window
    },
    isIdempotent: true,
    async prepare() {
      await confirmPerson()
      if (isMultiplexed()) window = MULTIPLEXED
    },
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
        // The file to be replaced has been deleted, so upload this one as a new file.
        if (entry === undefined) return uploadFile(file, path, { ...sending, version: 0, user })
        // The response to an earlier attempt was lost, or the user dropped the same file again.
        if (await hasSameContent(entry, file, sending.signal)) return true
        item.conflictVersion = entry.version
        throw ApiError.nameTaken()
      }
    },
    async findRemaining(folder, items) {
      const remaining: UploadItem[] = []
      const unread = [...groupBy(items, (item) => parentOf(targetOf(folder, item)))]
      const read = async (parent: string, wanted: UploadItem[]) => {
        const byPath = groupBy(wanted, (item) => targetOf(folder, item))
        try {
          for await (const entries of listFolder(parent)) {
            for (const entry of entries) {
              remaining.push(...(byPath.get(entry.path) ?? []))
            }
          }
        } catch (error) {
          if (error instanceof ApiError && NO_FOLDER.has(error.code)) return
          unread.length = 0
          throw error
        }
      }
      const readAll = async () => {
        while (unread.length > 0) await read(...unread.pop()!)
      }
      await Promise.all(Array.from({ length: Math.min(window.requests, LISTINGS_MAX) }, readAll))
      return remaining
    },
    abandon: (folder, items) =>
      abandonUploads(new Set(items.map((item) => targetOf(folder, item))), user),
    explain: sentenceOf,
  }
}

/** Names of the files that this guest has uploaded. */
export const addedByGuest = new Store<readonly string[]>([])

const GUEST_ADVICE: Record<string, string> = {
  offline: 'The connection was lost.',
  unavailable: 'The drive can’t accept files right now. Try again later.',
  unauthenticated: 'This link is no longer valid, or its password has changed. Reload the page.',
}

/**
 * Returns the destination that uploads through a guest link.
 *
 * @param link the link's secret
 */
export function linkOf(link: string): Destination {
  let roomBytes = Number.POSITIVE_INFINITY
  return {
    sender: `link ${link.slice(-8)}`,
    // Upload one at a time, because the node picks an unused name and concurrent uploads could get
    // the same one.
    window: ONE_AT_A_TIME,
    isIdempotent: false,
    async prepare() {
      roomBytes = (await readShare(link, '')).room?.bytes ?? Number.POSITIVE_INFINITY
    },
    async send(_, { file, path }, sending) {
      if (file === undefined) return false
      // Check the size up front, because a browser that is still sending may not surface the node's
      // rejection.
      if (file.size > roomBytes) {
        throw new ApiError('out_of_range', 'this file is larger than the space left on this link')
      }
      const name = guestName(path)
      await addSharedFile(link, name, file, sending)
      roomBytes -= file.size
      addedByGuest.set([...addedByGuest.value, name])
      return false
    },
    // Guests can't list the folder, so assume that everything is still there.
    findRemaining: async (_, items) => [...items],
    abandon: () => {},
    explain: (error) =>
      GUEST_ADVICE[error.code] ?? `${error.sentence} Contact the person who sent you the link.`,
  }
}
