/** Streams a folder of the namespace as a zip archive, which is generated on the fly. */

import { DpsError, toDpsError } from '../../base/index.js'
import { MAX_CHUNK_BYTES } from '../../content/index.js'
import { joinPath } from '../../metadata/index.js'
import type { ApiCall } from '../api/api-call.js'
import { ResponseWriter } from '../http/body.js'
import type { HttpCall } from '../http/http.js'
import { type ZipEntry, ZipWriter } from '../http/zip.js'
import { LISTING_BYTES } from '../limits/budget.js'
import type { NamespaceFiles, OpenPath, PathInfo } from '../services.js'
import { describeFile } from './byte-transfer.js'

/** POSIX file type bits. They are not included in the mode of an entry. */
const TYPE_BITS = { file: 0o100000, directory: 0o040000, symlink: 0o120000 }

export interface FolderZip {
  path: string
  /** Names of the folder's entries to include. If empty, all entries are included. */
  names: readonly string[]
}

/**
 * Streams a folder, or selected entries of it, as a zip archive. Files that are deleted while it
 * streams are skipped. On any other error the connection is closed, so that the client notices that
 * the archive is incomplete.
 */
export async function sendFolderZip(
  namespace: Pick<NamespaceFiles, 'stat' | 'list' | 'open'>,
  http: HttpCall,
  { path, names }: FolderZip,
  { options, memory }: ApiCall,
): Promise<void> {
  const { request, response } = http
  const folder = await namespace.stat(path, options)
  if (folder.kind !== 'directory') {
    throw new DpsError('FAILED_PRECONDITION', `${path} is not a directory`)
  }
  const selected = new Map<string, PathInfo>()
  for (const name of names) {
    const info = await namespace.stat(`${folder.path === '/' ? '' : folder.path}/${name}`, options)
    selected.set(info.path, info)
  }
  const chosen = outermost(selected)
  describeFile(response, { filename: `${folder.name || 'drive'}.zip`, isDownload: true })
  response.setHeader('content-type', 'application/zip')
  response.setHeader('cache-control', 'no-store')
  if (request.method === 'HEAD') {
    response.end()
    return
  }
  await memory.reserveResponse(LISTING_BYTES + MAX_CHUNK_BYTES, options)
  const writer = new ResponseWriter(response, memory)
  const zip = new ZipWriter()
  const write = async (piece: Uint8Array) => await writer.write(piece, options)

  const addFile = async (entry: ZipEntry, content: OpenPath) => {
    try {
      await write(zip.begin(entry, content.sizeBytes))
      for await (const piece of content.stream(options)) {
        zip.add(piece)
        await write(piece)
      }
      await write(zip.end())
    } finally {
      content.close()
    }
  }

  const add = async (info: PathInfo, above: string): Promise<void> => {
    const { kind, attributes, target = '' } = info
    // Some unzip tools treat a backslash as a path separator, and could then write files outside
    // the target folder.
    const name = above + info.name.replaceAll('\\', '_')
    const mtimeMs = Number(attributes.mtimeNs / 1_000_000n)
    const entry = { name, mode: TYPE_BITS[kind] | attributes.mode, mtimeMs }
    if (kind === 'symlink') {
      await write(zip.small(entry, Buffer.from(target)))
    } else if (kind === 'file') {
      const content = await namespace.open(info.path, options).catch(async (error) => {
        if (!(await isRemoved(info.path))) throw error
      })
      if (content) await addFile(entry, content)
    } else {
      const inside = info.name === '' ? '' : `${name}/`
      if (inside !== '') await write(zip.small({ ...entry, name: inside }))
      for await (const each of entriesOf(info.path)) await add(each, inside)
    }
  }

  async function* entriesOf(path: string): AsyncGenerator<PathInfo> {
    try {
      for await (const page of namespace.list(path, options)) yield* page
    } catch (error) {
      if (!(await isRemoved(path))) throw error
    }
  }

  const isRemoved = (path: string) =>
    namespace.stat(path, options).then(
      () => false,
      (error) => toDpsError(error).code === 'NOT_FOUND',
    )

  if (names.length === 0) await add(folder, '')
  for (const info of chosen) await add(info, '')
  for (const piece of zip.finish()) await write(piece)
  response.end()
}

/**
 * Drops the entries that are inside another one. The archive's directory is kept in memory, so a
 * request must not be able to multiply it by selecting a folder repeatedly.
 */
function outermost(byPath: ReadonlyMap<string, PathInfo>): PathInfo[] {
  const prefixes = [...byPath.keys()].map((path) => joinPath(path, ''))
  const isInside = (path: string) =>
    prefixes.some((prefix) => path !== prefix && path.startsWith(prefix))
  return [...byPath.values()].filter(({ path }) => !isInside(path))
}
