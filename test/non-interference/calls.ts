/**
 * Random calls of every method, route and operation of S3. The lists come from the node itself, so
 * a new one is called without a change here. It only needs a line if it can't succeed with the
 * arguments that its names suggest.
 */

import { createHash, generateKeyPairSync } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { Readable } from 'node:stream'
import {
  type DescField,
  type DescMessage,
  type DescMethod,
  type DescService,
  ScalarType,
} from '@bufbuild/protobuf'
import { createClient } from '@connectrpc/connect'
import { createConnectTransport } from '@connectrpc/connect-node'
import * as contract from '../../src/api-protocol/codec.js'
import {
  encodeParts,
  fieldsOf,
  fromWire,
  PAIR_STATES,
  toWire,
} from '../../src/api-protocol/index.js'
import { cidOf, sha256 } from '../../src/content/index.js'
import { accessService } from '../../src/gateway/api/access-service.js'
import { NEXTCLOUD_PROPERTIES } from '../../src/gateway/nextcloud/dialect.js'
import type { Route } from '../../src/gateway/routes/routes.js'
import { OPERATIONS } from '../../src/gateway/s3/operations.js'
import type { S3Operation } from '../../src/gateway/s3/request.js'
import { LIVE_PROPERTIES } from '../../src/gateway/webdav/properties.js'
import { collect } from '../support/files.js'
import { type S3Answer, sendAsIs } from '../support/s3-client.js'
import { comparable, comparableHttp } from './answers.js'
import type { Draw } from './draw.js'
import { DAV_LOCK, PART, PASSWORD, S3_SETTINGS } from './world.js'

export interface Outcome {
  request: unknown
  /** What must be equal in both clusters. */
  answer: unknown
  /** `OK`, the code of an error, or an HTTP status that is no success. */
  result: string
}

export interface Target {
  name: string
  /** The result that shows that a call has got as far as a limited user can get. */
  wanted: string
  /** Calls in each round. With 0, it is only called in the first one. */
  calls: number
  call(draw: Draw): Promise<Outcome>
}

const RIGHTS = readFileSync(new URL('../gateway/golden/rights.txt', import.meta.url), 'utf8')
const PASSKEY = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({
  type: 'spki',
  format: 'der',
})
const DAY_MS = 86_400_000

/** Leaks are most likely where an answer is made of many entries. */
const LISTINGS =
  /(listPath|searchPaths|statPath|diffBlocks|followChanges|propfind|ListObjectsV2|ListBuckets|Http\/put|applyChanges|syncUpload)$/

const OF_PHOTOS = /(thumbnail|preview|captureTimes|timeline)$/

/** These return what other calls need. */
export const OPENING = /(openWrite|createToken|addPasskey|showAccount|uploadCreate|WebDav\/lock)$/

export function methodTargets(): Target[] {
  const services = Object.values<unknown>(contract).filter(
    (value): value is DescService => (value as DescService).kind === 'service',
  )
  return services.flatMap(({ methods }) =>
    methods.map((method) => {
      const name = `${method.parent.name}/${method.localName}`
      // That file has no line for methods with a stream of requests.
      const isClosed = new RegExp(`^${name}: (?!.*folder)`, 'm').test(RIGHTS)
      const wanted = isClosed && !isForOneself(method) ? 'PERMISSION_DENIED' : 'OK'
      return {
        name,
        wanted,
        calls: callsOf(name, wanted),
        call: (draw) => callMethod(method, draw),
      }
    }),
  )
}

/** Only for their verbs: none of them runs. */
const ACCESS_METHODS: Record<string, { verb: string }> = accessService({} as never, {} as never)

/**
 * These may need a session or a device. The file of rights only says what other tokens may call.
 */
function isForOneself({ parent, localName }: DescMethod): boolean {
  if (parent === contract.DeviceService) return true
  return parent === contract.AccessService && ACCESS_METHODS[localName]?.verb === 'self'
}

function callsOf(name: string, wanted: string): number {
  // A password takes long to check, and a logout ends what other calls need.
  if (wanted !== 'OK' || /(Http\/login|changePassword|endLogin|Nextcloud\/logout)$/.test(name))
    return 0
  if (OF_PHOTOS.test(name)) return 10
  return LISTINGS.test(name) ? 20 : OPENING.test(name) ? 3 : 1
}

/** The values of fields, by their names. Undefined leaves a field out. */
const FIELDS: [name: RegExp, value: (draw: Draw, message: string, field: string) => unknown][] = [
  [
    /^path$/,
    (draw, message) =>
      /^(ListPath|StatPath|Search|ListEndangered|ListPublic)/.test(message) && draw.chance(0.8)
        ? draw.listedFolder()
        : draw.path(),
  ],
  [
    /^(from|to|target)$/,
    (draw, message) => (message.startsWith('Restore') && draw.chance(0.5) ? '' : draw.path()),
  ],
  [/^paths$/, (draw) => draw.urlPath(draw.folder())],
  [/^text$/, (draw) => draw.word()],
  [
    /^(after|before)$/,
    (draw, message, field) => {
      if (message.startsWith('Diff'))
        return field === 'after' && draw.chance(0.6) ? 0 : draw.height()
      return draw.option(0.5)
        ? message.startsWith('ListPath')
          ? draw.word()
          : draw.height()
        : undefined
    },
  ],
  [
    /^cid$/,
    (draw, message) =>
      message.startsWith('Search') && draw.chance(0.7) ? '' : draw.one(draw.cids),
  ],
  [
    /^(data|value)$/,
    (draw, message) => (message.includes('Attribute') ? Buffer.from('v') : draw.content()),
  ],
  [
    /^(version(From|To)?|changedSince)$/,
    (draw) => (draw.option(0.15) ? draw.one([0, draw.told('version')]) : undefined),
  ],
  [
    /^(number|change)$/,
    (draw, message) =>
      draw.option(0.5) ? draw.id(message.startsWith('Undo') ? 'change' : 'number') : 0,
  ],
  [/^(handle|fromHandle)$/, (draw) => draw.id('handle')],
  [/^height$/, (draw) => draw.height()],
  [/^block$/, (draw) => `${draw.height()}`],
  [/^at$/, (draw) => (draw.option() ? draw.height() : 0)],
  [/^index$/, (draw) => draw.told('version')],
  [/^clusterId$/, ({ world }) => world.clusterId],
  [/^sinceMs$/, (draw) => (draw.option() ? draw.told('time') : 0)],
  [/^ttlMs$/, (draw) => (draw.option() ? 100 * DAY_MS : undefined)],
  // These would make an answer depend on how fast the test runs.
  [/^(agoMs|wait|progressHz)$/, () => undefined],
  [
    /^id$/,
    (draw, message) => {
      if (message === 'ListPathRequest') return draw.option(0.1) ? 0 : undefined
      if (message.includes('Passkey')) return Buffer.from(draw.one(['first', 'second']))
      return message.includes('Login') ? draw.told('login') : draw.id('id')
    },
  ],
  [/^publicKey$/, () => PASSKEY],
  [/[pP]assword$/, (_, message) => (message.startsWith('ChangePassword') ? PASSWORD : undefined)],
  [/^label$/, (draw) => Array.from({ length: 12 }, () => draw.one([...'abcdefgh'])).join('')],
  [/^share$/, (draw) => draw.one(['', 'view', 'drop'])],
  [/^role$/, (draw) => (draw.option() ? draw.one(['reader', 'writer', 'admin']) : '')],
  [
    /^policy$/,
    (draw, message) =>
      message.startsWith('Apply') || draw.option()
        ? draw.one(['single', 'default', '9-copies', 'public'])
        : '',
  ],
  [
    /^name$/,
    (draw, message) =>
      message.includes('Attribute') ? 'user.note' : draw.one(['single', 'default', 'reader']),
  ],
  [/^(client|owner)$/, () => 'c'],
  [/^checkpoint$/, (draw, message) => (message.startsWith('Copy') && draw.chance(0.4) ? '' : 'k')],
  [/^closesOthers$/, (draw) => draw.chance(0.1)],
  [/^mode$/, (draw) => (draw.option() ? 0o750 : undefined)],
]

function requestFor(message: DescMessage, draw: Draw): Record<string, unknown> {
  const values = message.fields.map((field) => {
    const value = valueFor(field, draw)
    return [field.localName, field.fieldKind === 'list' && value !== undefined ? [value] : value]
  })
  return Object.fromEntries(values.filter(([, value]) => value !== undefined))
}

function valueFor(field: DescField, draw: Draw): unknown {
  // A random epoch would only get a reset, which shows no changes.
  if (field.parent.name === 'FeedPosition' && field.localName === 'epoch') return undefined
  const known = FIELDS.find(([name]) => name.test(field.localName))
  if (known !== undefined) return known[1](draw, field.parent.name, field.localName)
  if (field.message !== undefined)
    return draw.chance(0.85) ? requestFor(field.message, draw) : undefined
  if (field.scalar === ScalarType.BOOL) return draw.chance(0.3) || undefined
  if (!draw.option(0.4)) return undefined
  if (field.enum !== undefined) {
    const fields = fieldsOf(field.parent.typeName.replace('dps.api.v1.', ''))
    return draw.one(fields.find(({ number }) => number === field.number)!.values!)
  }
  if (field.scalar === ScalarType.STRING) return draw.word()
  if (field.scalar === ScalarType.BYTES) return draw.content()
  const number = draw.one([1, 1, 2, 5])
  return field.scalar === ScalarType.INT64 ? BigInt(number) : number
}

const SYNC_KINDS = fieldsOf('SyncChange')[0]!.values!.slice(1)

/** A change with the true ids and version, also of entries outside. */
async function syncChange(draw: Draw) {
  const [path, to] = [draw.path(), draw.path()]
  const idAbove = async (path: string) =>
    (await draw.world.entryAt(path.replace(/\/[^/]*$/, '') || '/')).id
  const { version } = await draw.world.entryAt(path)
  const [parentId, toParentId] = [await idAbove(path), await idAbove(to)]
  // The user's folders themselves must stay for the other calls.
  const kind = draw.one(SYNC_KINDS.filter((kind) => /\.\w+$/.test(path) || !/move/.test(kind)))
  return { kind, path, parentId, version, to, toParentId, data: draw.content(), target: 'a.txt' }
}

/** An entry of an uploaded folder. An offered CID may belong to a file in only one of the clusters. */
function putEntry(draw: Draw) {
  const content = draw.one([
    { kind: 'file', data: draw.content() },
    { kind: 'file', cid: draw.one(draw.cids) },
    { kind: 'symlink', target: 'a.txt' },
    { kind: 'directory', restores: draw.chance(0.5) },
  ])
  return { path: draw.path(), mode: 0o755, mtimeNs: 1n, ...content }
}

async function fileVersion(draw: Draw) {
  const path = draw.path()
  return { path, ...(await draw.world.entryAt(path)) }
}

/** By the names of their messages. Random ids and versions would never be the right ones. */
const REQUESTS: Record<string, (draw: Draw) => Promise<Record<string, unknown>>> = {
  ApplyChangesRequest: async (draw) =>
    draw.chance(0.5)
      ? { pass: 'p', changes: [await syncChange(draw)] }
      : { pass: 'p', put: { entries: [putEntry(draw), putEntry(draw)] } },
  CheckFolderRequest: async (draw) => ({ path: draw.path() }),
  FileVersion: fileVersion,
  ReportDeviceRequest: async (draw) => ({
    // Otherwise its question would end a moment later, and so at another call in each world.
    pairs: [
      { path: '/home', state: 'asking' },
      { path: draw.path(), state: draw.one(PAIR_STATES) },
    ],
  }),
  AskQuestionRequest: async (draw) => ({
    path: '/home',
    places: [{ path: draw.path(), removed: 1 }],
  }),
  AnswerQuestionRequest: async (draw) => ({ id: await draw.world.askQuestion(), choice: 'merge' }),
  HashFileRequest: fileVersion,
  SettleConflictRequest: async (draw) => {
    const folder = draw.folder().replace(/\/$/, '')
    const seen = async (name: string) => {
      const path = `${folder}/${name}`
      return { path, version: (await draw.world.entryAt(path)).version }
    }
    const kept = await seen(draw.name())
    // The user's folders themselves must stay for the other calls.
    return { path: kept.path, kept, others: draw.option() ? [await seen('b.txt')] : [] }
  },
  ReadFilesRequest: async (draw) => ({ files: [await fileVersion(draw), await fileVersion(draw)] }),
}

async function callMethod(method: DescMethod, draw: Draw): Promise<Outcome> {
  const { world } = draw
  const isWrapper = fieldsOf(method.input.name)[0]?.isWrapped
  const input = isWrapper ? method.input.fields[0]!.message! : method.input
  const request = (await REQUESTS[input.name]?.(draw)) ?? requestFor(input, draw)
  const transport = createConnectTransport({ baseUrl: world.url, httpVersion: '1.1' })
  const client = createClient(method.parent, transport) as Record<
    string,
    (request: unknown, options: unknown) => unknown
  >
  const isAboutAccess = method.parent.name === 'AccessService'
  const stop = new AbortController()
  const options = {
    headers: draw.credentials(isAboutAccess || method.name === 'AnswerQuestion' ? 0.7 : undefined),
    signal: stop.signal,
  }
  // The feed never ends. It is read up to a change that is made for this purpose.
  const lastIndex = method.name === 'FollowChanges' ? await world.mark() : undefined
  const messages: unknown[] = []
  let result = 'OK'
  try {
    const wire = toWire(method.input.name, request)
    const sent = method.methodKind === 'client_streaming' ? only(wire) : wire
    const answer = await client[method.localName]!(sent, options)
    for await (const received of method.methodKind === 'server_streaming'
      ? (answer as AsyncIterable<unknown>)
      : [answer]) {
      const message: unknown = fromWire(method.output.name, received as object)
      messages.push(message)
      const { position, isReset } = message as contract.FollowChangesResponse
      if (lastIndex !== undefined && (isReset || position!.index >= lastIndex)) break
    }
    // When the node commits an open file by itself is a matter of time.
    const { handle = request.handle } = (messages[0] as { handle?: number }) ?? {}
    if (handle !== undefined && method.name !== 'CloseFile') {
      const synced = await client.syncFile!(toWire('SyncFileRequest', { handle }), options)
      messages.push(fromWire('SyncFileResponse', synced as object))
    }
  } catch (thrown) {
    const { code, message, hint, reason } = contract.fromConnectError(thrown)
    messages.push({ code, message, hint, reason })
    result = code
  } finally {
    stop.abort()
  }
  // The call may have ended the caller's own session or token.
  if (isAboutAccess && result === 'OK' && !/^(List|Who|Show)/.test(method.name)) await world.logIn()
  return { request, answer: comparable(draw, messages), result }
}

async function* only<T>(message: T) {
  yield message
}

interface HttpRequest {
  target: string
  headers?: Record<string, string>
  body?: string | Buffer
}

const base64 = (text: string) => Buffer.from(text).toString('base64')
const query = (draw: Draw, parameters: Record<string, string | number>) =>
  `?${Object.entries(parameters)
    .filter(() => draw.option())
    .map((pair) => pair.join('='))
    .join('&')}`
const some = (draw: Draw, headers: Record<string, string>) =>
  Object.fromEntries(Object.entries(headers).filter(() => draw.option(0.2)))
const conditions = (draw: Draw) =>
  some(draw, { 'if-match': `"${draw.one(draw.cids)}"`, 'if-none-match': '*' })
const link = (draw: Draw) => draw.one([draw.world.links.view, draw.world.links.drop])
const BYTES_OF_UPLOAD = { 'content-type': 'application/offset+octet-stream', 'upload-offset': '0' }

/** By the names of the routes. The others get a random path, and no parameters. */
const ROUTES: Record<string, (draw: Draw, address: string) => HttpRequest | Promise<HttpRequest>> =
  {
    'Http/get': (draw) => ({
      target: draw.chance(0.4)
        ? `/v1/files${draw.urlPath(draw.folder())}${query(draw, { only: draw.one([draw.name(), '..', '../away']) })}&zip`
        : `/v1/files${draw.urlPath()}${query(draw, draw.chance(0.5) ? { at: draw.height() } : { past: draw.id('number') })}`,
      headers: conditions(draw),
    }),
    'Http/put': (draw) => ({
      target: `/v1/files${draw.urlPath()}${query(draw, { policy: draw.one(['single', 'public']), name: draw.one(['pin', '..', '../anna']) })}`,
      headers: conditions(draw),
      body: draw.content(),
    }),
    'Http/syncUpload': async (draw) => {
      const { path, parentId, version, data } = await syncChange(draw)
      const parts = Readable.from(draw.option() ? [{ offset: 0, length: 2 }, data] : [data])
      return {
        target: `/v1/sync${draw.urlPath(path)}?parentId=${parentId}&version=${version}`,
        body: Buffer.concat(await collect(encodeParts(parts))),
      }
    },
    'Http/captureTimes': (draw) => ({
      target: draw.chance(0.5)
        ? `/v1/capture-times?${new URLSearchParams({ path: draw.photo() })}&path=/home/a.txt`
        : `/v1/capture-times?${new URLSearchParams({ folder: draw.photo().replace(/\/[^/]*$/, '') || '/' })}`,
    }),
    'Http/timeline': (draw) => ({
      target: `/v1/timeline?${new URLSearchParams({ folder: draw.one(['/', draw.photo().replace(/\/[^/]*$/, '') || '/']) })}`,
    }),
    'Http/thumbnail': (draw) => ({
      target: `/v1/thumbnails${draw.urlPath(draw.photo())}${query(draw, { at: draw.height(), past: draw.id('number') })}`,
    }),
    'Http/web-app': (draw) => ({ target: draw.urlPath(), headers: { accept: 'text/html' } }),
    'Http/preflight': (draw) => ({
      target: `/v1/files${draw.urlPath()}`,
      headers: { origin: draw.world.url },
    }),
    'Http/unknown': (draw) => ({ target: `/v1/unknown${draw.urlPath()}` }),
    'Http/download': (draw) => ({ target: `/v1/content/${draw.one(draw.cids)}` }),
    'Http/ipfs': (draw) => ({
      target: `/ipfs/${cidOf('chunk', sha256(draw.content()))}${query(draw, { format: 'raw' })}`,
    }),
    // Programs on the node's own machine need no token for them.
    'Http/metrics': () => ({ target: '/metrics', headers: { 'x-forwarded-for': '192.0.2.1' } }),
    'Http/login': () => ({
      target: '/v1/session',
      body: JSON.stringify({ user: 'reader', password: PASSWORD }),
    }),
    'Http/logout': (draw) => ({
      target: '/v1/session',
      headers: { cookie: '', authorization: `Bearer ${draw.token()}` },
    }),
    'Http/guest': (draw) => ({
      target: `/v1/share/${link(draw)}${query(draw, { path: draw.one(['sub', '..', '../away', '/zoo']) })}`,
    }),
    'Http/guestLogin': (draw) => ({ target: `/v1/share/${link(draw)}`, body: '{}' }),
    'Http/guestDownload': (draw) => ({
      target: `/v1/shared/${link(draw)}/${draw.one([draw.name(), 'sub/a.txt', '..%2Faway%2Fa.txt', '?zip', '?timeline', '..%2F?timeline', `${draw.name()}?thumbnail`, `${draw.name()}?preview`])}`,
    }),
    'Http/guestUpload': (draw) => ({
      target: `/v1/shared/${link(draw)}/${draw.one(['guest.txt', '..%2Fzoo'])}`,
      body: draw.content(),
    }),
    'Http/uploadCreate': (draw) => ({
      target: '/v1/uploads',
      headers: {
        'upload-length': '8',
        'upload-metadata': `path ${base64(draw.path())},filename ${base64(draw.name())}`,
      },
    }),
    'Nextcloud/namedUser': (draw) => ({
      target: `/ocs/v2.php/cloud/users/${draw.one(['reader', 'writer', 'anna'])}?format=json`,
    }),
    'Nextcloud/user': (_, address) => ({ target: `${address}?format=json` }),
    'Nextcloud/search': (draw, target) => ({
      target,
      body: `<searchrequest ${NEXTCLOUD_NAMESPACES}><basicsearch><select>${NEXTCLOUD_PROP}</select>
        <from><scope><href>/files/x${draw.urlPath(draw.listedFolder())}</href></scope></from>
        <where><like><prop><displayname/></prop><literal>${draw.one(['%', '%a%', '%.jpg'])}</literal></like></where>
        <orderby><order><prop><displayname/></prop></order></orderby>
        <limit><nresults>${draw.one([1, 3, 100])}</nresults></limit></basicsearch></searchrequest>`,
    }),
    'Nextcloud/beginUpload': chunkRequest,
    'Nextcloud/putChunk': async (draw) => ({
      ...(await begunUpload(draw, '/1')),
      body: draw.content(),
    }),
    'Nextcloud/listChunks': (draw) => begunUpload(draw, ''),
    'Nextcloud/joinChunks': (draw) => begunUpload(draw, '/.file'),
    'Nextcloud/removeChunks': (draw) => begunUpload(draw, ''),
    'Nextcloud/preview': async (draw, address) => ({
      target: draw.chance(0.5)
        ? `${address}?fileId=${(await draw.world.entryAt(draw.photo())).id + 1}`
        : `${address}?file=${draw.photo()}`,
    }),
    'Nextcloud/thumbnail': (draw) => ({
      target: `/index.php/apps/files/api/v1/thumbnail/64/64${draw.urlPath(draw.photo())}`,
    }),
    'Http/uploadState': (draw) => ({ target: `${draw.told('upload')}` }),
    'Http/uploadRemove': (draw) => ({ target: `${draw.told('upload')}` }),
    'Http/uploadAppend': (draw) => ({
      target: `${draw.told('upload')}`,
      headers: BYTES_OF_UPLOAD,
      body: draw.one(['PIN 0417', 'PIN 0418']),
    }),
  }

const NEXTCLOUD_FILES = '/remote.php/dav/files/x'
const NEXTCLOUD_NAMESPACES = 'xmlns="DAV:" xmlns:o="http://owncloud.org/ns"'
/**
 * Asks for every property that the node computes, because `allprop` leaves out the expensive ones.
 */
const NEXTCLOUD_PROP = `<prop>${[...LIVE_PROPERTIES, ...NEXTCLOUD_PROPERTIES]
  // These depend on the id of an entry, or on the free space of the disks.
  .filter(({ name }) => !/^(id|fileid|data-fingerprint|getetag|quota-available-bytes)$/.test(name))
  .map(({ namespace, name }) => `<${name} xmlns="${namespace}"/>`)
  .join('')}</prop>`

function chunkRequest(draw: Draw): HttpRequest {
  return {
    target: `/remote.php/dav/uploads/x/${draw.one([...'abcdefgh'])}`,
    headers: {
      authorization: `Bearer ${draw.token()}`,
      destination: NEXTCLOUD_FILES + draw.urlPath(),
    },
  }
}

/** A request for an upload that has one chunk. */
async function begunUpload(draw: Draw, below: string): Promise<HttpRequest> {
  const { target, headers = {} } = chunkRequest(draw)
  await sendAsIs(draw.world.url + target, 'MKCOL', headers)
  await sendAsIs(`${draw.world.url}${target}/1`, 'PUT', headers, draw.content())
  return { target: target + below, headers }
}

function davRequest(method: string, draw: Draw, root: string): HttpRequest {
  const [lockedPath, lock] = method === 'UNLOCK' ? `${draw.told('ownLock')}`.split(' ') : []
  const anyPath = () =>
    draw.isPlain
      ? `${draw.one(['/home', '/home/sub', '/team/ann'])}/${draw.name()}`
      : draw.urlPath()
  let path = anyPath()
  if (method === 'PROPFIND' && draw.chance(0.7)) path = draw.urlPath(draw.listedFolder())
  // Locks stay. Many of them would keep the other methods from succeeding. One folder is not
  // enough, because the user may remove it, and lose the permission with it.
  if (method === 'LOCK' && draw.isPlain) path = `${draw.one(['/team/ann', '/home'])}/locked`
  const condition = `<${root}${draw.urlPath()}> (${draw.one([`["${draw.one(draw.cids)}"]`, draw.id('lock')])})`
  const bodies: Record<string, string | Buffer> = {
    PUT: draw.content(),
    LOCK: DAV_LOCK,
    PROPFIND:
      root === '/dav' && draw.chance(0.3)
        ? ''
        : `<propfind ${NEXTCLOUD_NAMESPACES}>${NEXTCLOUD_PROP}</propfind>`,
    REPORT: `<o:filter-files ${NEXTCLOUD_NAMESPACES}>${NEXTCLOUD_PROP}<o:filter-rules><o:favorite>1</o:favorite></o:filter-rules></o:filter-files>`,
    PROPPATCH:
      '<propertyupdate xmlns="DAV:"><set><prop><colour xmlns="x:">red</colour></prop></set></propertyupdate>',
  }
  return {
    target: lock === undefined ? root + path : lockedPath!,
    headers: {
      authorization: `Basic ${base64(`dps:${draw.token()}`)}`,
      cookie: '',
      ...(method === 'PROPFIND' && { depth: draw.one(['0', '1', '1', 'infinity']) }),
      ...(method === 'PATCH' && { 'x-recalculate-hash': 'sha1' }),
      ...(method === 'LOCK' && { depth: '0', timeout: 'Second-80000' }),
      ...(method === 'UNLOCK' && { 'lock-token': lock ?? `${draw.id('lock')}` }),
      ...((method === 'COPY' || method === 'MOVE') && { destination: root + anyPath() }),
      ...some(draw, { if: condition, overwrite: 'F' }),
    },
    body: bodies[method] ?? '',
  }
}

/**
 * Routes and operations of S3 that never succeed for these users, with the status that they should
 * reach.
 */
const FAILING: Record<string, number> = {
  'Http/metrics': 403,
  'Http/upload': 403,
  'Http/download': 403,
  'Http/admin-nodes': 403,
  'Http/admin-rebalances': 403,
  'Http/admin-summary': 403,
  // Nothing is published, the links have no password, and the node has neither TLS nor OpenID.
  'Http/ipfs': 404,
  'Http/guestLogin': 400,
  'Http/authority': 404,
  'Http/openIdStart': 404,
  'Http/openIdLogin': 404,
  // No app waits for a login.
  'Nextcloud/pollLogin': 404,
  'Nextcloud/missing': 404,
  'Http/unknown': 404,
  'S3/GetBucketEncryption': 404,
  'S3/GetPublicAccessBlock': 404,
}

function httpTarget(name: string, send: (draw: Draw) => Promise<[unknown, S3Answer]>): Target {
  const wanted = `${FAILING[name] ?? 'OK'}`
  return {
    name,
    wanted,
    calls: name === 'Http/ipfs' ? 3 : callsOf(name, wanted),
    async call(draw) {
      const [request, answer] = await send(draw)
      const result = answer.status < 300 ? 'OK' : `${answer.status}`
      return { request, answer: comparableHttp(draw, answer), result }
    },
  }
}

/** Where the files are, by the paths of the routes of WebDAV. */
const DAV_ROOTS: Record<string, string> = {
  '/remote.php/dav/files/*': NEXTCLOUD_FILES,
  '/remote.php/webdav': '/remote.php/webdav',
  '/remote.php/webdav/*': '/remote.php/webdav',
}

/** Routes with the same name are one target, and each call takes one of them. */
export function routeTargets(routes: readonly Route[]): Target[] {
  const all = [...new Set(routes)].filter(({ path }) => !/^\/(dps|grpc)\./.test(path))
  return [...new Set(all.map(({ name }) => name))].map((name) =>
    httpTarget(name, async (draw) => {
      const { told, url } = draw.world
      const { method, path } = draw.one(all.filter((route) => route.name === name))
      const root = name.startsWith('WebDav/') ? '/dav' : DAV_ROOTS[path]
      const request: HttpRequest = root
        ? davRequest(method, draw, root)
        : ((await ROUTES[name]?.(draw, path)) ?? { target: path.replace('/*', draw.urlPath()) })
      const { target, headers, body } = request
      const answer = await sendAsIs(
        url + target,
        method === '*' ? 'GET' : method,
        { ...draw.credentials(), ...headers },
        body,
      )
      if (name === 'Nextcloud/logout') await draw.world.logIn()
      const [location, lock] = ['location', 'lock-token'].map((name) => answer.headers.get(name))
      if (name === 'Http/uploadCreate' && location) told.add('upload', location)
      if (lock) told.add('ownLock', `${target} ${lock}`)
      if (lock) told.add('lock', lock)
      return [{ method, ...request }, answer]
    }),
  )
}

export function s3Targets(): Target[] {
  return OPERATIONS.map((operation) =>
    httpTarget(`S3/${operation.name}`, (draw) => callS3(operation, draw)),
  )
}

async function callS3(
  { name, method, on, selector = '' }: S3Operation,
  draw: Draw,
): Promise<[unknown, S3Answer]> {
  const { keys, told, url } = draw.world
  const parameters = new URLSearchParams(
    selector === '' || selector.startsWith('x-amz-') ? '' : selector,
  )
  const headers: Record<string, string> = {}
  let path = draw.urlPath(`${draw.folder()}/${draw.name()}`).replace(/^\/+/, '/')
  if (draw.isPlain && on === 'bucket')
    path = /^(Create|Delete)Bucket$/.test(name) ? '/fresh/' : draw.one([path, '/keys/'])
  if (draw.isPlain && /Retention|LegalHold/.test(name)) path = '/keys/a.txt'
  if (selector === 'uploadId') {
    // Also the id of an upload outside, with a key inside.
    const isOwn = draw.isPlain || draw.chance(0.5)
    const [key, id] = `${isOwn ? draw.told('parts') : draw.id('parts')}`.split(' ')
    if (isOwn) path = key!
    parameters.set('uploadId', id!)
    if (method === 'PUT') parameters.set('partNumber', '1')
  } else if (on === 'object' && method !== 'PUT' && method !== 'POST' && draw.option()) {
    const [key, id] = `${draw.told('versionId')}`.split(' ')
    path = key!
    parameters.set('versionId', id!)
  }
  const [, bucket, key = ''] = /^\/([^/]*)\/?(.*)$/.exec(path)!
  if (name.startsWith('List') && on !== 'object') {
    if (name === 'ListObjectsV2') parameters.set('list-type', '2')
    if (on !== 'service' || draw.option())
      parameters.set(
        'prefix',
        draw.one([key.replace(/[^/]*$/, ''), key.slice(0, -3), key.replace(/\/[^/]*$/, '')]),
      )
    const cursor =
      { ListObjectsV2: 'start-after', ListObjects: 'marker', ListBuckets: 'continuation-token' }[
        name
      ] ?? 'key-marker'
    const options = {
      delimiter: draw.one(['/', 'n']),
      [cursor]: draw.word(),
      [on === 'service' ? 'max-buckets' : 'max-keys']: '1',
    }
    for (const [option, value] of Object.entries(options))
      if (draw.option(0.4)) parameters.set(option, value)
  }
  if (name === 'CopyObject' || (name === 'UploadPart' && draw.option())) {
    headers['x-amz-copy-source'] = draw.isPlain ? path.replace(/[^/]*$/, 'a.txt') : draw.urlPath()
  }
  if (name === 'GetObjectAttributes') headers['x-amz-object-attributes'] = 'ETag,ObjectSize'
  if (selector === 'acl' && method === 'PUT')
    headers['x-amz-acl'] = draw.option() ? 'public-read' : 'private'
  const etag = createHash('md5').update(PART).digest('hex')
  const bodies: Record<string, string | Buffer> = {
    PutObject: draw.content(),
    UploadPart: 'x-amz-copy-source' in headers ? '' : PART,
    CompleteMultipartUpload: `<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part></CompleteMultipartUpload>`,
    DeleteObjects: `<Delete>${[key || 'new', `anna/${draw.name()}`].map((each) => `<Object><Key>${each}</Key></Object>`).join('')}</Delete>`,
  }
  const body = bodies[name] ?? (method === 'PUT' ? S3_SETTINGS[selector] : '') ?? ''
  const target = `${{ service: '/', bucket: `/${bucket}`, object: path }[on]}?${parameters}`
  const ofRole = keys.filter(({ role }) => role === draw.who)
  const fitting = ofRole.find((each) => each.path.split('/')[1] === bucket)
  const client = (fitting && (draw.isPlain || draw.chance(0.8)) ? fitting : draw.one(ofRole))
    ?.client
  const answer = await (client?.send(method, target, { body, headers, host: new URL(url).host }) ??
    sendAsIs(url + target, method, headers, body))
  const versionId = answer.headers.get('x-amz-version-id')
  if (versionId !== null) told.add('versionId', `${path} ${versionId}`)
  return [{ method, target, headers }, answer]
}
