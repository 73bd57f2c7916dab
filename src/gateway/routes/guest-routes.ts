/**
 * What guests with a link can do. The secret of the link is the first part of the path, so a guest needs no login.
 *
 * `GET /v1/share/<secret>?path=` lists the shared folder, or a folder below it. `GET /v1/shared/<secret>/<path>` sends a
 * file, with `?zip` a folder, and with `?thumbnail` or `?preview` a smaller picture. `PUT /v1/shared/<secret>/<name>` adds a file, if the link is for that. It never
 * replaces one, and counts against the limits of the link.
 *
 * If the link has a password, the first answer is `{"needsPassword":true}`. `POST /v1/share/<secret>` with
 * `{"password":"…"}` exchanges it for a cookie.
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
import type { NamespaceFiles, PathInfo, PeopleControl } from '../services.js'
import { allowOnly, type ByteTransfer, segments } from './byte-transfer.js'
import { GuestFiles } from './guest-files.js'
import type { Route } from './routes.js'

const INFO = '/v1/share'
const FILES = '/v1/shared'
/** The page shows no more. */
const ENTRIES_MAX = 1000
const SAME_NAMES_MAX = 1000

export interface GuestRoutesComponents {
  principals: Pick<Principals, 'ofLink'>
  people: Pick<PeopleControl, 'token' | 'change'>
  passwords: LinkPasswords
  staleReads: Pick<StaleReads, 'confirmForStranger'> | undefined
  namespace: Pick<NamespaceFiles, 'stat' | 'list' | 'putFile'>
  transfer: ByteTransfer
  /** Sends a file or a folder of the namespace, as for people who have logged in. */
  sendPath: Route['handler']
  sendThumbnail: Route['handler']
}

export function guestRoutes(components: GuestRoutesComponents): Route[] {
  const { principals, people, passwords, namespace, transfer } = components
  const files = new GuestFiles(components)
  const route = (prefix: string) => ({
    path: `${prefix}/*`,
    paths: () => [],
    authenticate: async ({ path, request }: HttpCall) => {
      const secret = segments(path, prefix)[0] ?? ''
      const find = () => principals.ofLink(secret, (link) => passwords.isOpen(request, link))
      const known = find()
      if (known !== undefined) return known
      // Another node may have created or extended the link. Only a quorum knows that it has ended.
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
        // Not `at`: the link doesn't show earlier versions.
        allowOnly(http.query, ['zip', 'download', 'thumbnail', 'preview'])
        const [, ...names] = segments(http.path, FILES)
        const all = [...sharedPath(call).split('/').slice(1), ...names].filter(
          (name) => name !== '',
        )
        const path = all.map(encodeURIComponent).join('/')
        if (http.query.has('thumbnail') || http.query.has('preview')) {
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
          throw new DpsError('INVALID_ARGUMENT', 'api: guests add single files')
        }
        const path = await freePath(namespace, sharedPath(call), name, call)
        // The audit log names it too.
        call.usePaths([path])
        await transfer.withBody(http, (source) => files.add(source, path, call))
        http.response.statusCode = 204
        http.response.end()
      },
    },
  ]
}

/** Whether the guest must enter the password of the link first. */
function isLocked({ principal: { verbs } }: ApiCall): boolean {
  return !verbs.has('view') && !verbs.has('drop')
}

function sharedPath({ principal }: ApiCall): string {
  const [path] = principal.paths
  if (path !== undefined) return path
  throw new DpsError('NOT_FOUND', 'this link has ended')
}

async function describe({ namespace, people }: GuestRoutesComponents, path: string, call: ApiCall) {
  const { principal, options } = call
  const shared = sharedPath(call)
  const info = await namespace.stat(shared, options)
  const about = {
    name: info.name || 'Drive',
    by: principal.user ?? '',
    expiresAtMs: principal.expiresAtMs ?? 0,
    canAdd: principal.verbs.has('drop'),
    isFile: info.kind !== 'directory',
  }
  // Guests who add files don't see those of others.
  if (about.canAdd)
    return { ...about, entries: [], room: roomOf(people.token(principal.token!) ?? {}) }
  if (about.isFile) return { ...about, entries: [entryOf(info)] }
  const below = path.split('/').filter((part) => part !== '')
  const folder = [shared === '/' ? '' : shared, ...below].join('/') || '/'
  const entries: ReturnType<typeof entryOf>[] = []
  await call.memory.reserveAnswer(LISTING_BYTES, options)
  for await (const page of namespace.list(folder, { ...options, folderSizes: true })) {
    entries.push(...page.filter(({ kind }) => kind !== 'symlink').map(entryOf))
    if (entries.length >= ENTRIES_MAX) break
  }
  return { ...about, entries: entries.slice(0, ENTRIES_MAX) }
}

/** What guests may still add. A field is absent if the link has no such limit. The quota of the folder is not theirs to know. */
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

/** `photo.jpg`, or `photo (2).jpg` if there is one. */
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
