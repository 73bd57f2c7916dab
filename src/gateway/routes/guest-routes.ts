/**
 * Routes for guests who have a share link. The link's secret is the first path segment after the
 * prefix, so guests don't need to log in.
 *
 * `GET /v1/share/<secret>?path=` lists the shared folder or one of its subfolders.
 * `GET /v1/shared/<secret>/<path>` downloads a file; with `?zip` it downloads a folder, and with
 * `?thumbnail` or `?preview` a scaled-down image. With `?timeline` it lists a folder's photos.
 * `PUT /v1/shared/<secret>/<name>` uploads a file if the link allows uploads. An upload never
 * replaces an existing file, and counts against the link's limits.
 *
 * If the link has a password, the first response is `{"needsPassword":true}`.
 * `POST /v1/share/<secret>` with `{"password":"…"}` exchanges the password for a cookie and its
 * page key.
 */

import { DpsError, toDpsError } from '../../base/index.js'
import { linkQuota } from '../../metadata/index.js'
import type { LinkPasswords } from '../access/link-passwords.js'
import { NOBODY } from '../access/principal.js'
import type { Principals } from '../access/principals.js'
import type { StaleReads } from '../access/stale-reads.js'
import type { ApiCall } from '../api/api-call.js'
import { smallJson } from '../http/body.js'
import { type HttpCall, sendJson, sendNothing } from '../http/http.js'
import { LISTING_BYTES } from '../limits/budget.js'
import type { NamespaceFiles, PathInfo, UserControl } from '../services.js'
import type { Timelines } from '../thumbnails/timeline.js'
import { allowOnly, type ByteTransfer, segments } from './byte-transfer.js'
import { GuestFiles } from './guest-files.js'
import type { Route } from './routes.js'
import { PAGE_PARAMETERS, sendTimeline } from './timeline-route.js'

const INFO = '/v1/share'
const FILES = '/v1/shared'
/** Maximum number of entries in a listing. The guest page doesn't display more than this. */
const ENTRIES_MAX = 1000
const SAME_NAMES_MAX = 1000

export interface GuestRoutesComponents {
  principals: Pick<Principals, 'ofLink'>
  people: Pick<UserControl, 'token' | 'user' | 'change' | 'isMissing'>
  passwords: LinkPasswords
  staleReads: Pick<StaleReads, 'confirmForStranger'> | undefined
  namespace: Pick<NamespaceFiles, 'stat' | 'list' | 'putFile'>
  transfer: ByteTransfer
  /**
   * Handler that sends a file or folder of the namespace. It is the same handler as for logged-in
   * users.
   */
  sendPath: Route['handler']
  sendThumbnail: Route['handler']
  timelines: Timelines | undefined
}

/** Returns the guest routes of a share link: listing, unlocking, downloading and uploading. */
export function guestRoutes(components: GuestRoutesComponents): Route[] {
  const { principals, people, passwords, namespace, transfer } = components
  const files = new GuestFiles(components)
  const route = (prefix: string) => ({
    path: `${prefix}/*`,
    paths: () => [],
    authenticate: async (http: HttpCall) => {
      const secret = segments(http.path, prefix)[0] ?? ''
      const find = () => {
        const guest = principals.ofLink(secret, (link) => passwords.isUnlocked(http, link))
        return guest && !people.isMissing(people.token(guest.token!)!.paths[0]!) ? guest : undefined
      }
      const known = find()
      if (known !== undefined) return known
      // Another node may have created or extended the link. Only a quorum read can confirm that it
      // is no longer valid.
      await components.staleReads?.confirmForStranger()
      return find() ?? NOBODY
    },
  })
  return [
    {
      ...route(INFO),
      method: 'GET',
      name: 'Http/guest',
      verb: 'guest',
      hasDeadline: true,
      handler: async (http, call) => {
        allowOnly(http.query, ['path'])
        if (isLocked(call)) sendJson(http.response, 200, { needsPassword: true })
        else
          sendJson(
            http.response,
            200,
            await describe(components, http.query.get('path') ?? '', call),
          )
      },
    },
    {
      ...route(INFO),
      method: 'POST',
      name: 'Http/guestLogin',
      readsBodyAtOnce: true,
      verb: 'guest',
      hasDeadline: true,
      handler: async (http, { principal }) => {
        const { password } = await smallJson(http.request)
        const link = people.token(principal.token ?? '')
        if (link === undefined || typeof password !== 'string') {
          throw new DpsError('INVALID_ARGUMENT', 'api: expected {"password":"…"}')
        }
        await passwords.open(http, { link, password })
        sendNothing(http.response)
      },
    },
    {
      ...route(FILES),
      method: 'GET',
      name: 'Http/guestDownload',
      verb: 'view',
      handler: async (http, call) => {
        // `at` is not allowed, because a link doesn't give access to earlier versions.
        const isTimeline = http.query.has('timeline')
        allowOnly(
          http.query,
          isTimeline
            ? ['timeline', ...PAGE_PARAMETERS]
            : ['zip', 'only', 'download', 'thumbnail', 'preview'],
        )
        const [, ...names] = segments(http.path, FILES)
        const all = [...sharedPath(call).split('/').slice(1), ...names].filter(
          (name) => name !== '',
        )
        const path = all.map(encodeURIComponent).join('/')
        if (isTimeline) await sendTimeline(components.timelines, `/${all.join('/')}`, http, call)
        else if (http.query.has('thumbnail') || http.query.has('preview')) {
          const query = new URLSearchParams(http.query.has('preview') ? 'preview' : '')
          await components.sendThumbnail({ ...http, path: `/v1/thumbnails/${path}`, query }, call)
        } else await components.sendPath({ ...http, path: `/v1/files/${path}` }, call)
      },
    },
    {
      ...route(FILES),
      method: 'PUT',
      name: 'Http/guestUpload',
      verb: 'drop',
      handler: async (http, call) => {
        const [, name, ...rest] = segments(http.path, FILES)
        if (name === undefined || name.includes('/') || rest.length > 0) {
          throw new DpsError(
            'INVALID_ARGUMENT',
            'api: guests can only upload individual files, not folders',
          )
        }
        const path = await freePath(namespace, sharedPath(call), name, call)
        // This also records the path in the audit log.
        call.usePaths([path])
        await transfer.withBody(http, (source) => files.add(source, path, call))
        http.response.statusCode = 204
        http.response.end()
      },
    },
  ]
}

/** Checks whether the guest still has to enter the link's password. */
function isLocked({ principal: { verbs } }: ApiCall): boolean {
  return !verbs.has('view') && !verbs.has('drop')
}

function sharedPath({ principal }: ApiCall): string {
  const [path] = principal.paths
  if (path !== undefined) return path
  throw new DpsError('NOT_FOUND', 'this link is no longer valid')
}

async function describe({ namespace, people }: GuestRoutesComponents, path: string, call: ApiCall) {
  const { principal, options } = call
  const shared = sharedPath(call)
  const info = await namespace.stat(shared, options)
  const about = {
    name: info.name || 'Drive',
    by: people.user(principal.user ?? '')?.displayName ?? principal.user ?? '',
    expiresAtMs: principal.expiresAtMs ?? 0,
    canAdd: principal.verbs.has('drop'),
    isFile: info.kind !== 'directory',
  }
  // Guests with an upload link can't see the files that others have uploaded.
  if (about.canAdd)
    return { ...about, entries: [], room: roomOf(people.token(principal.token!) ?? {}) }
  if (about.isFile) return { ...about, entries: [entryOf(info)] }
  const below = path.split('/').filter((part) => part !== '')
  const folder = [shared === '/' ? '' : shared, ...below].join('/') || '/'
  const entries: ReturnType<typeof entryOf>[] = []
  await call.memory.reserveResponse(LISTING_BYTES, options)
  for await (const page of namespace.list(folder, { ...options, folderSizes: true })) {
    entries.push(...page.filter(({ kind }) => kind !== 'symlink').map(entryOf))
    if (entries.length >= ENTRIES_MAX) break
  }
  return { ...about, entries: entries.slice(0, ENTRIES_MAX) }
}

/**
 * Returns how many more bytes and files guests may upload. A field is absent if the link has no
 * such limit. The folder's own quota is not revealed to guests.
 */
function roomOf(link: Parameters<typeof linkQuota>[0]) {
  const { limitBytes, limitFiles, usedBytes, usedFiles } = linkQuota(link)
  return {
    ...(limitBytes > 0 && { bytes: Math.max(0, limitBytes - usedBytes) }),
    ...(limitFiles > 0 && { files: Math.max(0, limitFiles - usedFiles) }),
  }
}

function entryOf({ name, kind, sizeBytes }: PathInfo) {
  return { name, kind, sizeBytes }
}

/**
 * Returns an unused path in `folder` for `name`: `photo.jpg`, or `photo (2).jpg` if that already
 * exists, and so on.
 */
async function freePath(
  namespace: Pick<NamespaceFiles, 'stat'>,
  folder: string,
  name: string,
  { options }: ApiCall,
): Promise<string> {
  const [, stem = name, ending = ''] = /^(.+?)(\.[^.]+)?$/s.exec(name) ?? []
  for (let number = 1; number <= SAME_NAMES_MAX; number++) {
    const path = `${folder === '/' ? '' : folder}/${number === 1 ? name : `${stem} (${number})${ending}`}`
    try {
      await namespace.stat(path, options)
    } catch (error) {
      if (toDpsError(error).code === 'NOT_FOUND') return path
      throw error
    }
  }
  throw new DpsError('ALREADY_EXISTS', 'there are too many files with this name')
}
