/**
 * `GET /v1/capture-times` reports when photos and videos were taken:
 * `{"times":{"<cid>":"2024-07-14T23:30:00"}}`.
 *
 * `?path=&path=` selects individual files. `?folder=` selects the files in a folder and is
 * paginated: if the response has `next`, pass its value as `?after=`. The time is empty if a file
 * has no capture time. See {@link timesOf} for which files are omitted. With `?camera`
 * and one path, the response also has the name of the `camera`, unless the file is cold.
 */
import { DpsError, isMediaName } from '../../base/index.js'
import type { PathInfo } from '../../drive/index.js'
import type { ApiCall } from '../api/api-call.js'
import { type HttpCall, sendJson } from '../http/http.js'
import type { NamespaceFiles } from '../services.js'
import type { CaptureTimes } from '../thumbnails/capture-times.js'
import { driveFiles, timesOf } from '../thumbnails/drive-times.js'
import { allowOnly } from './byte-transfer.js'
import type { Route } from './routes.js'

const PATHS_MAX = 200
/**
 * Maximum number of folder entries that one response covers. This keeps the response below 1 MB.
 */
const PAGE_ENTRIES = 10_000
const FILES_AT_ONCE = 8
/** Memory, in bytes, reserved for the chunks at the start and end of one file. */
const FILE_MEMORY_BYTES = 2 ** 20
/**
 * Time budget for reading files that are not cached. It is shorter for a folder, so that a few slow
 * files don't delay the whole folder.
 */
const READING_MS = { paths: 10_000, folder: 1_000 }

export interface CaptureTimeComponents {
  namespace: Pick<NamespaceFiles, 'list' | 'open' | 'stat'>
  captureTimes: CaptureTimes | undefined
}

interface Selection {
  files: Pick<PathInfo, 'path' | 'cid'>[]
  readingMs: number
  next?: string | undefined
}

function pathsOf({ query }: HttpCall): string[] {
  const folder = query.get('folder')
  if (folder !== null) return [folder]
  const paths = query.getAll('path')
  if (paths.length > 0 && paths.length <= PATHS_MAX) return paths
  throw new DpsError(
    'INVALID_ARGUMENT',
    `api: expected a folder or 1 to ${PATHS_MAX} paths, got ${paths.length}`,
  )
}

/** Returns the route for `GET /v1/capture-times`. Without `captureTimes`, it reports no times. */
export function captureTimeRoute({ namespace, captureTimes }: CaptureTimeComponents): Route {
  return {
    method: 'GET',
    path: '/v1/capture-times',
    name: 'Http/captureTimes',
    verb: 'read',
    paths: pathsOf,
    hasDeadline: true,
    answerBytes: FILES_AT_ONCE * FILE_MEMORY_BYTES,
    handler: async (http, call) => {
      const select = http.query.has('folder') ? filesInFolder : filesAtPaths
      const { files, readingMs, next } = await select(namespace, http, call)
      const reading = {
        call: call.options,
        readingMs,
        filesAtOnce: FILES_AT_ONCE,
        party: call.memory.party.name,
      }
      const times = captureTimes
        ? await timesOf({ namespace, captureTimes }, driveFiles(files), reading)
        : []
      const [first] = http.query.has('camera') ? files : []
      const camera = first?.cid && (await cameraOf({ namespace, captureTimes }, first.path, call))
      // Sort the result, so that the order doesn't reveal which files were already cached by
      // another user's request.
      const sorted = [...times].sort(([a], [b]) => (a < b ? -1 : 1))
      sendJson(http.response, 200, { times: Object.fromEntries(sorted), next, camera })
    },
  }
}

/** Returns the camera that took a file, or undefined if the file is cold or can't be read. */
async function cameraOf(
  { namespace, captureTimes }: CaptureTimeComponents,
  path: string,
  { options, memory }: ApiCall,
): Promise<string | undefined> {
  try {
    if ((await namespace.stat(path, options)).vault !== undefined) return undefined
    const content = await namespace.open(path, { ...options, isBackground: true })
    const reading = { signal: options.signal, party: memory.party.name }
    try {
      return await captureTimes?.camera(content, reading)
    } finally {
      content.close()
    }
  } catch (error) {
    options.signal.throwIfAborted()
    if (!(error instanceof DpsError)) throw error
    return undefined
  }
}

async function filesAtPaths(
  namespace: CaptureTimeComponents['namespace'],
  http: HttpCall,
  { options }: ApiCall,
): Promise<Selection> {
  allowOnly(http.query, ['path', 'camera'])
  const files: Selection['files'] = []
  for (const path of pathsOf(http)) {
    try {
      files.push({ ...(await namespace.stat(path, options)), path })
    } catch (error) {
      options.signal.throwIfAborted()
      if (!(error instanceof DpsError)) throw error
    }
  }
  return { files, readingMs: READING_MS.paths }
}

async function filesInFolder(
  namespace: CaptureTimeComponents['namespace'],
  { query }: HttpCall,
  { options }: ApiCall,
): Promise<Selection> {
  allowOnly(query, ['folder', 'after'])
  const page = { ...options, after: query.get('after') ?? '', limit: PAGE_ENTRIES }
  const files: Selection['files'] = []
  let count = 0
  let last: string | undefined
  for await (const entries of namespace.list(query.get('folder')!, page)) {
    for (const { path, name, cid } of entries) {
      if (cid !== undefined && isMediaName(name)) files.push({ path, cid })
      last = name
      count++
    }
  }
  return { files, readingMs: READING_MS.folder, next: count === PAGE_ENTRIES ? last : undefined }
}
