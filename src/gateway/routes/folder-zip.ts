/** Streams a folder of the namespace as a zip archive, which is generated on the fly. */

import { DpsError, readAhead, toDpsError } from '../../base/index.js'
import { bucketLayout, bucketsFolderName, MAX_CHUNK_BYTES } from '../../content/index.js'
import { joinPath, nameOfS3Bucket } from '../../metadata/index.js'
import type { ApiCall } from '../api/api-call.js'
import { ResponseWriter } from '../http/body.js'
import type { HttpCall } from '../http/http.js'
import { type ZipEntry, ZipWriter } from '../http/zip.js'
import { LISTING_BYTES } from '../limits/budget.js'
import type { NamespaceFiles, PathInfo } from '../services.js'
import { describeFile } from './byte-transfer.js'

/** POSIX file type bits. They are not included in the mode of an entry. */
const TYPE_BITS = { file: 0o100000, directory: 0o040000, symlink: 0o120000 }

/** Total size of the small files that are read concurrently, because each may wait for another node. */
const AHEAD_BYTES = 2 * 1024 * 1024
/** Maximum size of a file that is read ahead. */
const SMALL_BYTES_MAX = AHEAD_BYTES / 8
/** What any entry counts at least, which limits the number of open files. */
const ENTRY_BYTES_MIN = AHEAD_BYTES / 32

/** An entry of the drive, and its path in the archive. */
interface Member {
  info: PathInfo
  name: string
  /** The content of a file that was read ahead. */
  bytes?: Buffer
}

export interface FolderZip {
  path: string
  /** Names of the folder's entries to include. If empty, all entries are included. */
  names: readonly string[]
}

/**
 * Streams a folder, or selected entries of it, as a zip archive. Files that are deleted while it
 * streams are skipped. On any other error the connection is closed, so that the client notices that
 * the archive is incomplete. The archive of the root includes the S3 buckets, except for guests.
 */
export async function sendFolderZip(
  namespace: Pick<NamespaceFiles, 'stat' | 'list' | 'open'>,
  http: HttpCall,
  { path, names }: FolderZip,
  { options, memory, principal }: ApiCall,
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
  const aheadBytes = AHEAD_BYTES + SMALL_BYTES_MAX
  await memory.reserveResponse(LISTING_BYTES + MAX_CHUNK_BYTES + aheadBytes, options)
  const writer = new ResponseWriter(response, memory)
  const zip = new ZipWriter()
  const write = async (piece: Uint8Array) => await writer.write(piece, options)

  /** Returns undefined if the file has been removed. */
  const open = ({ path }: PathInfo) =>
    namespace.open(path, options).catch(async (error) => {
      if (!(await isRemoved(path))) throw error
    })

  const withSmallContent = async (member: Member): Promise<Member> => {
    const content = isSmallFile(member.info) ? await open(member.info) : undefined
    if (!content) return member
    try {
      // The file may have been replaced since it was listed.
      if (content.sizeBytes > Math.max(ENTRY_BYTES_MIN, member.info.sizeBytes)) return member
      const pieces: Uint8Array[] = []
      for await (const piece of content.stream(options)) pieces.push(piece)
      return { ...member, bytes: Buffer.concat(pieces) }
    } finally {
      content.close()
    }
  }

  const addFile = async (entry: ZipEntry, info: PathInfo) => {
    const content = await open(info)
    if (!content) return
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

  const add = async ({ info, name, bytes }: Member): Promise<void> => {
    const { kind, attributes, target = '' } = info
    const mtimeMs = Number(attributes.mtimeNs / 1_000_000n)
    const entry = { name, mode: TYPE_BITS[kind] | attributes.mode, mtimeMs }
    if (kind === 'file' && bytes === undefined) await addFile(entry, info)
    else await write(zip.small(entry, kind === 'symlink' ? Buffer.from(target) : bytes))
  }

  async function* members(
    infos: Iterable<PathInfo> | AsyncIterable<PathInfo>,
    above: string,
  ): AsyncGenerator<Member> {
    for await (const info of infos) {
      const name = above + safeName(info.name)
      if (info.kind !== 'directory') yield { info, name }
      else {
        const inside = info.name === '' ? '' : `${name}/`
        if (inside !== '') yield { info, name: inside }
        yield* members(entriesOf(info.path), inside)
        if (info.path === '/' && principal.verbs.has('read')) yield* bucketMembers()
      }
    }
  }

  async function* bucketMembers(): AsyncGenerator<Member> {
    let top: string | undefined
    for await (const page of namespace.list('/', { ...options, buckets: true })) {
      for (const info of page) {
        const bucket = nameOfS3Bucket(info.name)
        if (bucket === undefined) continue
        top ??= await bucketsFolderName(exists)
        const inside = `${top}/${bucket}/`
        yield { info, name: inside }
        const namesOf = bucketLayout()
        for await (const object of entriesOf(info.path))
          yield { info: object, name: inside + safeName(namesOf(object.name).join('/')) }
      }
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

  const exists = (name: string) =>
    namespace.stat(`/${name}`, options).then(
      () => true,
      (error) => (toDpsError(error).code === 'NOT_FOUND' ? false : Promise.reject(error)),
    )

  const all = members(names.length === 0 ? [folder] : chosen, '')
  const weightOf = ({ info }: Member) =>
    Math.max(ENTRY_BYTES_MIN, isSmallFile(info) ? info.sizeBytes : 0)
  for await (const member of readAhead(all, withSmallContent, AHEAD_BYTES, weightOf))
    await add(member)
  for (const piece of zip.finish()) await write(piece)
  response.end()
}

/**
 * Replaces backslashes, because some unzip tools treat them as path separators, and could then write
 * files outside the target folder.
 */
function safeName(name: string): string {
  return name.replaceAll('\\', '_')
}

function isSmallFile({ kind, sizeBytes }: PathInfo): boolean {
  return kind === 'file' && sizeBytes <= SMALL_BYTES_MAX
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
