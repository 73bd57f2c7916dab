/** The part of `get` that downloads a folder of the drive by its path. */

import type { FileAttributes } from '../../localfs/index.js'
import type { CommandContext } from '../api/context.js'
import { byCid, byPath } from '../api/downloaders.js'
import { checkKept, isBucket, ownFolders, type ReadMoment } from '../api/paths.js'
import type { RetryingNode } from '../api/retrying-node.js'
import { refuseOverwrite } from '../local/get-place.js'
import {
  type Folder,
  retryingEntries,
  type SavedDownload,
  writeFolder,
} from '../local/write-folder.js'

export interface PathFolder {
  kind: 'directory'
  path: string
  name: string
  state: ReadMoment
  attributes: FileAttributes
}

/**
 * Downloads a folder of the drive to a local path. S3 buckets inside the folder are skipped with a
 * note.
 */
export async function getFolder(
  context: CommandContext,
  node: RetryingNode,
  { path: from, state, attributes }: PathFolder,
  { wanted: path, force }: { wanted: string; force: boolean },
): Promise<SavedDownload> {
  await refuseOverwrite(path, force, 'directory')
  context.progress.start('writing')
  const isLimited = (await node.call((client) => ownFolders(context, client))) !== undefined
  const folder = pathFolder(context, node, { path: from, state, attributes, isLimited })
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
            if (isBucket({ name, path })) {
              context.noteAsIs(`note: skipped the bucket ${name}; use an S3 client to download it`)
              continue
            }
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
            yield { name, kind, cid, sizeBytes, target, attributes, isUnavailable, check, from }
          }
        }
      }),
    folder: (entry) => {
      const below = path === '/' ? `/${entry.name}` : `${path}/${entry.name}`
      const kept = entry.attributes === undefined ? {} : { attributes: entry.attributes }
      return pathFolder(context, node, { path: below, state, isLimited, ...kept })
    },
  }
}
