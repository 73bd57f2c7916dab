/** The part of `get` that downloads a folder of the drive by its path. */

import { bucketsFolderName } from '../../content/index.js'
import type { FileAttributes } from '../../localfs/index.js'
import type { CommandContext } from '../api/context.js'
import { byCid, byPath } from '../api/downloaders.js'
import { checkKept, ownFolders, type ReadMoment } from '../api/paths.js'
import type { RetryingNode } from '../api/retrying-node.js'
import { refuseOverwrite } from '../local/get-place.js'
import {
  type Folder,
  type FolderEntry,
  retryingEntries,
  type SavedDownload,
  writeFolder,
} from '../local/write-folder.js'
import { bucketFolder, PLAIN_FOLDER } from './bucket-folder.js'

export interface PathFolder {
  kind: 'directory'
  path: string
  name: string
  state: ReadMoment
  attributes: FileAttributes
}

/** The start of a bucket's name in the root folder. */
const BUCKET_PREFIX = 's3://'
/** A restricted caller must download by path, which is not possible in a bucket. */
const NEEDS_S3 = 'with access to only part of the drive, you need an S3 client to download it'

/** Downloads a folder of the drive or an S3 bucket to a local path. The root includes all buckets. */
export async function getFolder(
  context: CommandContext,
  node: RetryingNode,
  { path: from, state, attributes }: PathFolder,
  { wanted: path, force }: { wanted: string; force: boolean },
): Promise<SavedDownload> {
  await refuseOverwrite(path, force, 'directory')
  context.progress.start('writing')
  const isLimited = (await node.call((client) => ownFolders(context, client))) !== undefined
  const folder = driveFolder(context, node, { path: from, state, attributes, isLimited })
  const written = await writeFolder(context, byCid(context, node), {
    folder,
    sizeBytes: 0,
    path,
    force,
  })
  return { written, summary: { cid: null, resumedBytes: 0, peers: [], path, kind: 'directory' } }
}

interface PathFolderInit {
  path: string
  state: ReadMoment
  attributes?: FileAttributes
  isLimited: boolean
}

function driveFolder(context: CommandContext, node: RetryingNode, init: PathFolderInit): Folder {
  const folder = pathFolder(context, node, init)
  if (init.path === '/') return withBucketsFolder(folder)
  return init.path.startsWith(BUCKET_PREFIX) ? bucketFolder(folder) : folder
}

/** Moves the buckets in the root's listing into a subfolder. */
function withBucketsFolder(root: Folder): Folder {
  let buckets: { entry: FolderEntry; folder: Folder } | undefined
  return {
    ...root,
    async *entries(signal) {
      const names = new Set<string>()
      const listed: FolderEntry[] = []
      for await (const entry of root.entries(signal)) {
        names.add(entry.name)
        if (entry.name.startsWith(BUCKET_PREFIX)) listed.push(entry)
        else yield entry
      }
      if (listed.length === 0) return
      const folder: Folder = {
        source: BUCKET_PREFIX,
        async *entries() {
          for (const each of listed) yield { ...each, name: each.name.slice(BUCKET_PREFIX.length) }
        },
        folder: (entry) => root.folder({ ...entry, name: BUCKET_PREFIX + entry.name }),
      }
      const name = await bucketsFolderName((name) => names.has(name))
      buckets = { entry: { ...PLAIN_FOLDER, name }, folder }
      yield buckets.entry
    },
    folder: (entry) => (entry === buckets?.entry ? buckets.folder : root.folder(entry)),
  }
}

function pathFolder(context: CommandContext, node: RetryingNode, init: PathFolderInit): Folder {
  const { path, state, attributes, isLimited } = init
  const { signal } = context
  return {
    ...(attributes !== undefined && { attributes }),
    source: path,
    entries: (listing = signal) =>
      retryingEntries(node, async function* ({ namespace }) {
        const request = { path, ...state, buckets: true }
        for await (const { entries } of namespace.listPath(request, { signal: listing })) {
          for (const { name, path, kind, cid, sizeBytes, target, mode, mtimeNs } of entries) {
            const isUnavailable = async () => {
              const { failuresTolerated = 0 } = await node.call((client) =>
                client.namespace.statPath({ path, ...state, stale: true }, { signal }),
              )
              return failuresTolerated < 0
            }
            const check = async () => {
              if (state.at !== 0)
                await node.call((client) => checkKept(client, path, { ...state, signal }))
            }
            const attributes = { mode, mtimeNs }
            const from = isLimited ? byPath(context, node, { path, state }) : undefined
            const problem = isLimited && path.startsWith(BUCKET_PREFIX) ? NEEDS_S3 : undefined
            const entry = { name, kind, cid, sizeBytes, target, attributes }
            yield { ...entry, problem, isUnavailable, check, from }
          }
        }
      }),
    folder: (entry) => {
      const above = path === '/' ? '' : path
      const below = entry.name.startsWith(BUCKET_PREFIX) ? entry.name : `${above}/${entry.name}`
      const kept = entry.attributes === undefined ? {} : { attributes: entry.attributes }
      return driveFolder(context, node, { path: below, state, isLimited, ...kept })
    },
  }
}
