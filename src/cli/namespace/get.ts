/** `get` for paths of the namespace. */

import type { ApiClient } from '../../client/index.js'
import type { CommandContext } from '../api/context.js'
import { checkKept, ownFolders, type ReadMoment } from '../api/paths.js'
import type { Downloader } from '../local/download.js'
import { refuseOverwrite } from '../local/get-place.js'
import type { FileAttributes } from '../local/local-writer.js'
import { type Folder, reportSaved, writeFolder } from '../local/write-folder.js'

export interface PathFolder {
  kind: 'directory'
  path: string
  name: string
  state: ReadMoment
  attributes: FileAttributes
}

/** For callers who may not ask for a CID. The download fails if the file has been replaced since it was listed. */
export function byPath(client: ApiClient, path: string, state: ReadMoment): Downloader {
  return { download: (cid, options) => client.downloadPath(path, { ...options, ...state, cid }) }
}

export async function getFolder(
  context: CommandContext,
  client: ApiClient,
  { path: from, state, attributes }: PathFolder,
  { wanted: path, force }: { wanted: string; force: boolean },
): Promise<number> {
  await refuseOverwrite(path, force, 'directory')
  context.progress.start('writing')
  const isLimited = (await ownFolders(context, client)) !== undefined
  const folder = pathFolder(context, client, { path: from, state, attributes, isLimited })
  const written = await writeFolder(context, client, { folder, sizeBytes: 0, path, force })
  return reportSaved(context, written, {
    cid: null,
    resumedBytes: 0,
    peers: [],
    path,
    kind: 'directory',
  })
}

interface PathFolderInit {
  path: string
  state: ReadMoment
  attributes?: FileAttributes
  isLimited: boolean
}

function pathFolder(context: CommandContext, client: ApiClient, init: PathFolderInit): Folder {
  const { path, state, attributes, isLimited } = init
  const { signal } = context
  return {
    ...(attributes !== undefined && { attributes }),
    async *entries() {
      for await (const { entries } of client.namespace.listPath({ path, ...state }, { signal })) {
        for (const { name, path, kind, cid, sizeBytes, target, mode, mtimeNs } of entries) {
          const isUnavailable = async () => {
            const { failuresTolerated = 0 } = await client.namespace.statPath(
              { path, ...state, stale: true },
              { signal },
            )
            return failuresTolerated < 0
          }
          const check = () => checkKept(client, path, { ...state, signal })
          const attributes = { mode, mtimeNs }
          const from = isLimited ? byPath(client, path, state) : undefined
          yield { name, kind, cid, sizeBytes, target, attributes, isUnavailable, check, from }
        }
      }
    },
    folder: (entry) => {
      const below = path === '/' ? `/${entry.name}` : `${path}/${entry.name}`
      const kept = entry.attributes === undefined ? {} : { attributes: entry.attributes }
      return pathFolder(context, client, { path: below, state, isLimited, ...kept })
    },
  }
}
