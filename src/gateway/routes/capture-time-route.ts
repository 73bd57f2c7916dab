/**
 * `GET /v1/capture-times?path=&path=` tells when pictures were taken: `{"times":{"<cid>":"2024-07-14T23:30:00"}}`.
 * The time is empty if a file has none. Files that are gone, or can't be read now, are left out. So are cold files whose
 * time is not known: the order of a folder is not worth a download of each. Their times come with their thumbnails.
 */
import { childController, DpsError, forEachConcurrently } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { ApiCall } from '../api/api-call.js'
import { type HttpCall, sendJson } from '../http/http.js'
import type { NamespaceFiles } from '../services.js'
import type { CaptureTimes } from '../thumbnails/capture-times.js'
import { allowOnly } from './byte-transfer.js'
import type { Route } from './routes.js'

const PATHS_MAX = 200
const FILES_AT_ONCE = 8
/** For the chunks at the ends of one file. */
const FILE_MEMORY_BYTES = 2 ** 20
/** After this time, the answer has only the times that are known. Nodes with the other files may be away. */
const READING_MS = 10_000

export interface CaptureTimeComponents {
  namespace: Pick<NamespaceFiles, 'open' | 'stat'>
  captureTimes: CaptureTimes | undefined
}

function pathsOf({ query }: HttpCall): string[] {
  const paths = query.getAll('path')
  if (paths.length > 0 && paths.length <= PATHS_MAX) return paths
  throw new DpsError(
    'INVALID_ARGUMENT',
    `api: expected 1 to ${PATHS_MAX} paths, got ${paths.length}`,
  )
}

export function captureTimeRoute(components: CaptureTimeComponents): Route {
  return {
    method: 'GET',
    path: '/v1/capture-times',
    name: 'Http/captureTimes',
    verb: 'read',
    paths: pathsOf,
    hasDeadline: true,
    answerBytes: FILES_AT_ONCE * FILE_MEMORY_BYTES,
    handler: async (http, call) => {
      allowOnly(http.query, ['path'])
      const times = [...(await timesOf(components, pathsOf(http), call))]
      // The order must not tell which of them somebody else has had read before.
      sendJson(http.response, 200, { times: Object.fromEntries(times.sort()) })
    },
  }
}

async function timesOf(
  { namespace, captureTimes }: CaptureTimeComponents,
  paths: string[],
  { options }: ApiCall,
): Promise<Map<string, string>> {
  const times = new Map<string, string>()
  if (captureTimes === undefined) return times
  const reading = childController(options.signal)
  const { signal } = reading
  const add = async (path: string) => {
    const { cid, vault } = await namespace.stat(path, options)
    if (cid === undefined) return
    const known = await captureTimes.cached(formatCid(cid))
    if (known !== undefined) return void times.set(formatCid(cid), known)
    if (vault !== undefined) return
    const content = await namespace.open(path, { ...options, signal, isBackground: true })
    try {
      // The file may have been replaced meanwhile.
      const opened = formatCid(content.info.cid)
      times.set(opened, await captureTimes.read(opened, content, { signal }))
    } finally {
      content.close()
    }
  }
  const leaveOut = (error: unknown) => {
    options.signal?.throwIfAborted()
    if (!signal.aborted && !(error instanceof DpsError)) throw error
  }
  const timer = setTimeout(() => reading.abort(), READING_MS)
  try {
    await forEachConcurrently(FILES_AT_ONCE, paths, (path) => add(path).catch(leaveOut))
  } finally {
    clearTimeout(timer)
    reading.dispose()
  }
  return times
}
