/** The hidden folders in which the parts of unfinished uploads are files. They count for quotas, and expire. */
import {
  DEFAULT_POLICY,
  type MetadataClient,
  type Place,
  placeOf,
  policyOf,
  policyOfNew,
  quotasAbove,
  S3_UPLOADS_FOLDER,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import { folderOfPlace } from './quotas.js'

/** The file that describes an upload. Without it, the upload doesn't exist. */
export const ABOUT = 'about'
/** Unfinished uploads are removed after this time. */
const TTL_MS = 7 * 24 * 3_600_000

export interface PartFolderComponents {
  metadata: Pick<MetadataClient, 'execute' | 'read'>
  namespace: {
    mkdir(
      path: string,
      options: { parents: true; ttlMs: number },
      call: CallOptions,
    ): Promise<unknown>
  }
}

interface NewPartFolder {
  id: string
  view: View
  /** The parts count for the quotas of this place. */
  file: Place
  /** Puts the file {@link ABOUT}. */
  describe(): Promise<void>
}

export async function createPartFolder(
  { metadata, namespace }: PartFolderComponents,
  { id, view, file, describe }: NewPartFolder,
  options: CallOptions,
): Promise<void> {
  const [quota] = quotasAbove(view, folderOfPlace(view, file))
  const place = placeOf(folderOf(id))
  await namespace.mkdir(folderOf(id), { parents: true, ttlMs: TTL_MS }, options)
  try {
    if (quota !== undefined) {
      await metadata.execute(
        { type: 'countAsUpload', place, directoryId: quota.directoryId },
        options,
      )
    }
    await describe()
  } catch (error) {
    // No quota counts the empty folder.
    await metadata.execute({ type: 'remove', place, recursive: true }).catch(() => {})
    throw error
  }
}

/** A file shares the extents of its parts, so they get its policy. Unfinished parts are never public. */
export function policyOfParts(view: View, file: Place): string {
  const policy = policyOfNew(view, file)
  return policyOf(view, policy).announce ? DEFAULT_POLICY : policy
}

export function folderOf(id: string): string {
  return `/${S3_UPLOADS_FOLDER}/${id}`
}

export async function* nothing(): AsyncGenerator<Uint8Array> {}
