/**
 * Runs every command at least once, and so writes every kind of record. Only
 * `npm run record-format` calls it.
 */
import { sign } from 'node:crypto'
import { expect } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../src/base/index.js'
import { encodeDetails } from '../../src/drive/buckets/codec.js'
import {
  type Command,
  decodeResult,
  encodeCommand,
  type ResultOf,
} from '../../src/metadata/commands/table.js'
import { contentOf, EXTENTS } from '../../src/metadata/index.js'
import { CHANGED_FOLDER, TOTALS } from '../../src/metadata/namespace/codec.js'
import { TOTALS_KEY } from '../../src/metadata/namespace/index.js'
import { readSeal } from '../../src/metadata/seals/seal.js'
import {
  decodeOutcome,
  encodeEntry,
  encodeState,
  keyOf,
  PREFIX,
  type Proposal,
  programLevel,
} from '../../src/metadata/state-machine/index.js'
import { emptyVaultState } from '../../src/metadata/vaults/records.js'
import { formatBlock } from '../../src/signed-history/index.js'
import * as wire from '../../src/wire/state/messages.js'
import type { PutFileContent } from '../../src/wire/state/types.js'
import { TIME_MS } from '../metadata/machine-support.js'
import { ATTRIBUTES, copiesAt, fileId, place, slicesAt } from '../metadata/namespace-support.js'
import { hexOf } from './fixtures.js'
import { LoggedMachine, type LogLine, VOTER } from './logged-machine.js'

const [A, B, C, D] = [VOTER.peerId, 'peer-b', 'peer-c', 'peer-d']
const PROPOSER = { peerId: A, who: 'owner', account: 'owner', from: '192.0.2.1', callId: '' }
const BUCKET = { directoryId: 0, names: ['s3://photos'] }
const [by, attributes] = [A, ATTRIBUTES]

const bytes = (length: number, fill = length) => new Uint8Array(length).fill(fill)

class Recorder {
  readonly lines: LogLine[] = []
  readonly machine: LoggedMachine
  timeMs = TIME_MS

  constructor(machine: LoggedMachine) {
    this.machine = machine
  }

  get index(): number {
    return this.machine.state.appliedIndex
  }

  /** The number of the newest past version. */
  get past(): number {
    return this.machine.state.get(TOTALS_KEY)!.record(TOTALS).nextNumber - 1
  }

  run = async <T extends Command>(command: T, more: Partial<Proposal> = {}) => {
    const outcome = await this.propose(command, more)
    if (outcome.status !== 'done') expect.fail(`${command.type}: ${JSON.stringify(outcome)}`)
    return decodeResult(command.type, outcome.result) as ResultOf<T['type']>
  }

  /** For a command that may be refused. */
  async propose(command: Command, more: Partial<Proposal> = {}) {
    this.timeMs += 10
    const unnumbered = { session: 0, seq: 0, lowest: 0, proposer: PROPOSER }
    const entry = encodeEntry(this.timeMs, { ...encodeCommand(command), ...unnumbered, ...more })
    const applied = await this.machine.apply(entry)
    this.lines.push({ command: command.type, entry: hexOf(entry), ...applied })
    return decodeOutcome(Buffer.from(applied.outcome, 'hex'))
  }

  async transaction(): Promise<number> {
    return (await this.run({ type: 'openTransaction', holder: A, ttlMs: MINUTE_MS })).transactionId
  }

  /** Puts a file whose content is named by `text`. @returns its version */
  async put(at: string | typeof BUCKET, text: string, more: Partial<PutFileContent> = {}) {
    const file = { fileId: fileId(text), sizeBytes: 1000, policy: 'default', ...more }
    const content = { kind: 'file' as const, ...file }
    const to = typeof at === 'string' ? place(at) : at
    const holders = [...copiesAt([A]).holders, { peerId: B, state: 'pending' as const }]
    const { items } = await this.run({
      type: 'put',
      transactionId: await this.transaction(),
      items: [{ place: to, content, attributes, parents: true }],
      placements: [holders],
      closes: true,
      by,
    })
    expect(items[0]).not.toHaveProperty('code')
    return this.index
  }

  extentOf(text: string): { extent: number; version: number } {
    const { state } = this.machine
    const extent = contentOf(state, fileId(text))!.extent!
    return { extent, version: state.get(keyOf(PREFIX.extents, extent))!.record(EXTENTS).version }
  }
}

export async function runEveryCommand(): Promise<LogLine[]> {
  const log = new Recorder(await LoggedMachine.open())
  const parts = [members, files, folders, objects, extents, people, devices, locks, vaults]
  for (const part of [...parts, readOnlyFolders, grants, thinning, history, accidents])
    await part(log)
  return log.lines
}

async function members({ run }: Recorder): Promise<void> {
  const described = { zone: 'home', addrs: ['/ip4/192.0.2.1/tcp/4101'] }
  const first = { peerId: A, incarnation: 1, name: 'a', ...described }
  await run({ type: 'foundCluster', clusterId: 'c1', mode: 'hybrid', ...first })
  await run({ type: 'raiseLevel', level: programLevel() })
  await run({ type: 'setClusterMode', mode: 'cluster_only' })
  const secretHash = bytes(32)
  const invitation = { type: 'createInvitation', secretHash, usesMax: 3, createdBy: A } as const
  await run({ ...invitation, id: 'i1', ttlMs: HOUR_MS })
  await run({ ...invitation, id: 'i2', ttlMs: 1 })
  for (const peerId of [B, C, D])
    await run({
      type: 'admitNode',
      invitationId: 'i1',
      secretHash,
      peerId,
      name: peerId,
      ...described,
    })
  await run({ type: 'pruneInvitations', ids: ['i1', 'i2'] })
  await run({ type: 'endInvitations', ids: ['i1'] })
  const last = { peerId: D, incarnation: 4 }
  await run({ type: 'awaitNode', ...last })
  await run({ type: 'giveUpNode', ...last })
  await run({ type: 'setWantedRole', wantedRole: 'learner', ...last })
  for (const [at, peerId] of [A, B, C, D].entries())
    await run({ type: 'observeNode', state: 'online', peerId, incarnation: at + 1 })
  await run({ type: 'describeNode', name: 'attic', ...described, ...last })
  await run({ type: 'setNode', capacityBytes: 1_500_000_000_000, zone: 'away', ...last })
  await run({ type: 'setNodeMacs', macs: ['00:00:5e:00:53:01'], ...last })
  await run({ type: 'setNodeMachine', machine: A, diskPath: '/mnt/a/dps', ...last })
  await run({ type: 'noteSpareCopy', completeAtMs: TIME_MS, ...last })
  await run({ type: 'setAlertChannels', mail: bytes(8), webhook: bytes(9) })
  const secrets = { secret: new Uint8Array(32).fill(1), credential: new Uint8Array(32).fill(2) }
  const relay = { peerId: A, addr: '/dns/relay.example.org/tcp/4101', householdId: 'a', ...secrets }
  await run({ type: 'setRelay', peerId: A, relay })
  const web = { name: 'drive.example.org', allowsLogin: true, acmeUrl: 'https://ca.example/dir' }
  await run({ type: 'setWebAddress', web: { ...web, peerId: A } })
  const changes = { former: [relay.credential], lockedOut: [2] }
  const changed = { ...relay, credential: new Uint8Array(32).fill(9), changes }
  await run({ type: 'setRelay', peerId: A, relay: changed, expected: relay.credential })
  await run({ type: 'setRelay', peerId: A })
  await run({ type: 'setWebAddress' })
}

async function files(log: Recorder): Promise<void> {
  const { run } = log
  const { session } = await run({ type: 'openSession' })
  const mkdir = { type: 'mkdir', place: place('/letters'), attributes, parents: false } as const
  const { directoryId = 0 } = await run(mkdir, { session, seq: 1, lowest: 1 })
  await run(mkdir, { session, seq: 1, lowest: 1 })
  await log.propose(mkdir, { session, seq: 2, lowest: 2 })
  const [a, b] = [place('/letters/ä.txt'), place('/letters/b.txt')]
  await log.put('/letters/ä.txt', 'first')
  await log.put('/letters/ä.txt', 'second', { sha256: bytes(32) })
  await run({ type: 'restore', items: [{ past: log.past }], by })
  await run({ type: 'setAttributes', place: a, mode: 0o600, mtimeNs: -1n })
  await run({ type: 'setUserAttribute', place: a, name: 'user.colour', value: bytes(3) })
  const hashed = { name: 'ä.txt', fileId: fileId('first'), sha1: bytes(20) }
  await run({ type: 'setFileHashes', directoryId, files: [hashed] })
  await run({ type: 'copy', items: [{ from: a, to: b }], by })
  const kept = { place: b, expected: log.index }
  const others = [
    { place: place('/letters/c.txt'), expected: await log.put('/letters/c.txt', 'c') },
  ]
  await run({ type: 'settleConflict', place: others[0]!.place, kept, others, by })
  await run({ type: 'rename', from: place('/letters/c.txt'), to: b, into: false, by })
  await log.propose({ type: 'remove', place: place('/letters'), recursive: false, by })
  await run({ type: 'remove', place: b, recursive: false, by })
  await run({ type: 'dropVersions', versions: [log.past], expiredOnly: false, by })
  const content = { kind: 'symlink', target: 'ä.txt' } as const
  await run({ type: 'bringBack', items: [{ place: b, content, attributes }], by })
  await run({ type: 'setExpiry', place: b, ttlMs: 1 })
  await run({ type: 'expire', entries: [{ directoryId, name: 'b.txt' }] })
  await log.put('/letters/secret', 'secret')
  const entries = [{ directoryId, name: 'secret' }]
  await run({ type: 'purge', fileId: fileId('secret'), entries, versions: [], by })
  const pin = { name: 'pinned', policy: 'default', sizeBytes: 1000, isFolder: false }
  await run({ type: 'pinContent', fileId: fileId('first'), copies: 1, by, ...pin })
  await run({ type: 'unpinContent', fileId: fileId('first') })
  log.timeMs += 2 * HOUR_MS
  await run({ type: 'expireSessions', sessions: [session] })
}

async function folders(log: Recorder): Promise<void> {
  const { run } = log
  const mkdir = async (path: string) =>
    (await run({ type: 'mkdir', place: place(path), attributes, parents: true })).directoryId!
  const directoryId = await mkdir('/home/mira')
  const home = place('/home/mira')
  await log.put('/home/mira/a', 'hers')
  await log.put('/home/mira/public', 'public', { policy: 'public' })
  await run({ type: 'setQuota', place: home, limitBytes: 1_500_000_000 })
  await mkdir('/upload')
  await run({ type: 'countAsUpload', place: place('/upload'), directoryId, reservedBytes: 5 })
  const policy = { needed: 1, shards: 2, announce: false }
  for (const name of ['twice', 'unused']) await run({ type: 'setPolicy', name, policy })
  await run({ type: 'removePolicy', name: 'unused' })
  await run({ type: 'applyPolicy', place: home, policy: 'twice' })
  const mark = log.machine.state.get(keyOf(PREFIX.changedFolders, directoryId))
  const marked = mark!.record(CHANGED_FOLDER)
  await run({ type: 'inheritPolicy', directoryId, names: ['a', 'public'], marked })
  const site = await mkdir('/site')
  await run({ type: 'applyPolicy', place: place('/site'), policy: 'public' })
  await log.put('/site/index', 'withdrawn')
  await run({ type: 'remove', place: place('/site'), recursive: true, by: A })
  await run({ type: 'inheritPolicy', directoryId: site, names: ['index'] })

  await run({ type: 'setUndoWindow', windowMs: 30 * DAY_MS })
  const below = await mkdir('/scratch/below')
  await run({ type: 'setFolderWindow', place: place('/scratch'), windowMs: 0 })
  await run({
    type: 'rename',
    from: place('/home/mira/a'),
    to: place('/scratch/below'),
    into: true,
    by,
  })
  await run({ type: 'remove', place: place('/scratch/below'), recursive: true })
  await run({ type: 'prune', directoryId: below, names: ['a'] })
}

async function thinning(log: Recorder): Promise<void> {
  const { run } = log
  const at = place('/database')
  for (const text of ['db 1', 'db 2', 'db 3', 'db 4']) await log.put('/database', text)
  const versions = [{ version: log.past - 1, next: log.past }]
  expect(await run({ type: 'thinVersions', versions })).toEqual({ dropped: 1 })
  const content = { kind: 'file' as const, fileId: fileId('db 5'), sizeBytes: 9, policy: 'default' }
  const items = [{ place: at, content, attributes, amends: true }]
  await run({ type: 'put', transactionId: await log.transaction(), items, closes: true, by })
  const createdIndex = await log.put('/journal', 'journal 1')
  await log.put('/other', 'other')
  const version = await log.put('/journal', 'journal 2')
  const temporary = { version, createdIndex, versions: [log.past] }
  await run({ type: 'remove', place: place('/journal'), recursive: false, temporary, by })
}

async function objects(log: Recorder): Promise<void> {
  const { run } = log
  const { directoryId = 0 } = await run({
    type: 'mkdir',
    place: BUCKET,
    attributes,
    parents: false,
  })
  const detailsOf = (etag: string) =>
    encodeDetails({ etag, headers: new Map(), metadata: new Map([['a', 'b']]), tags: new Map() })
  const key = { directoryId, names: ['2027/a.jpg'] }
  await log.put(key, 'object', { details: detailsOf('1') })
  await run({ type: 'describeObject', place: key, details: detailsOf('2') })
  await run({ type: 'remove', place: key, recursive: false, by })
  const { past } = log
  const { newest } = await run({ type: 'stackMarker', past })
  await run({ type: 'stackMarker', past, drop: newest - 1 })
  await run({ type: 'removeVersion', place: key, expected: 0, seen: [], past, isLatest: false, by })
  await run({ type: 'firstMarker', place: { directoryId, names: ['never'] } })
  const policy = { text: '{}', grants: [{ action: 'GetObject' as const, pattern: '*' }] }
  await run({ type: 'setPublicAccess', directoryId, policy, hasObjectAcls: true })
  const id = 'A'.repeat(20)
  await run({ type: 'createS3Key', id, path: '/', sealed: bytes(60), readOnly: false })
  await run({ type: 'removeS3Key', id })
}

async function extents(log: Recorder): Promise<void> {
  const { run } = log
  await log.put('/large', 'large', { sizeBytes: 2 ** 26 })
  await run({ type: 'setContentHash', fileId: fileId('large'), sha256: bytes(32) })
  await run({ type: 'confirmExtents', peerId: B, extents: [log.extentOf('large')] })
  await run({ type: 'claimContents', peerId: C, fileIds: [fileId('large')] })
  await run({ type: 'unconfirmExtents', peerId: C, extents: [log.extentOf('large').extent] })
  await run({ type: 'placeExtents', extents: [{ ...log.extentOf('large'), holders: [B, C] }] })
  const transactionId = await log.transaction()
  await run({ type: 'renewTransaction', transactionId, ttlMs: MINUTE_MS })
  const written = slicesAt([A, B, C], 2)
  await run({ type: 'rewriteExtent', transactionId, ...log.extentOf('large'), written })

  // The last file is already stored, so the bundle is stale.
  const items = ['bundled', 'also bundled', 'large'].map((name) => {
    const sizeBytes = name === 'large' ? 2 ** 26 : 1000
    const content = { kind: 'file' as const, fileId: fileId(name), sizeBytes, policy: '2+1' }
    return { place: place(`/bundle-${name}`), content: { ...content, bundle: 0 }, attributes }
  })
  const bundles = [slicesAt([A, B, C], 2, { name: 'bundle' })]
  await run({ type: 'put', transactionId, items, bundles, closes: false, by })

  const parts = ['index', 'segment'].map((name) => ({ fileId: fileId(name), sizeBytes: 2000 }))
  const added = parts.map((part, at) => ({ ...part, isIndex: at === 0, written: copiesAt([A]) }))
  await run({ type: 'addSegments', transactionId, policy: 'default', copies: 1, segments: added })
  const segments = parts.map((part, at) => ({ ...part, usedPercent: 100 - 50 * at }))
  await log.put('/segmented', 'segmented', { written: { segments } })
  const whole = { fileId: fileId('segmented'), policies: ['default'], written: copiesAt([A]) }
  await run({ type: 'rewriteContent', transactionId, ...whole })
  await run({ type: 'closeTransactions', transactionIds: [transactionId], expiredOnly: false })
}

async function grants(log: Recorder): Promise<void> {
  const { run } = log
  const missing = { type: 'remove', place: place('/missing'), recursive: false } as const
  await log.propose(missing, { storesErrorKinds: true })
  const move = (from: string, to: string) =>
    run({ type: 'rename', from: place(from), to: place(to), into: false, by })
  const remove = (path: string) => run({ type: 'remove', place: place(path), recursive: true, by })
  await log.put('/family/photos/1.jpg', 'photo')
  await log.put('/trip/plan', 'plan')
  const folders = { paths: ['/family', '/family/photos'], readOnlyPaths: ['/family/photos'] }
  await run({ type: 'setUser', name: 'zoe', isNew: true, ...folders }, { version: 2 })
  await run({ type: 'bindGrants', holders: ['U/zoe', 'U/unknown'] })
  const changes = [{ path: '/trip', access: 'read' as const }]
  await run({ type: 'setUser', name: 'zoe', isNew: false, displayName: 'Zoë', changes })
  await run({ type: 'setUser', name: 'zoe', isNew: false, role: 'admin' })
  const link = { secretHash: bytes(32), user: '', label: '', parent: '', ttlMs: 0 }
  const view = { type: 'createToken', ...link, role: 'reader', share: 'view' } as const
  await run({ ...view, id: 'planlink', paths: ['/trip/plan'] })
  const key = { id: 'C'.repeat(20), path: '/trip', sealed: bytes(60), readOnly: true }
  await run({ type: 'createS3Key', ...key })
  await move('/family/photos', '/family/pictures')
  await run({ type: 'setUser', name: 'zoe', isNew: false, role: 'writer' })
  await run({ type: 'setUser', name: 'zoe', isNew: false, mayLinkReadOnly: true })
  await remove('/trip')
  const { past } = log
  await log.put('/trip/other', 'other')
  await run({ type: 'restore', items: [{ past, place: place('/old trip') }], by })
  await move('/old trip/plan', '/old trip/plan~')
  await log.put('/old trip/plan', 'new plan')
  await remove('/old trip/plan')
  log.timeMs += MINUTE_MS
  await log.put('/old trip/plan', 'another plan')
  await run({ type: 'removeTokens', ids: ['planlink'] })
  await run({ type: 'removeS3Key', id: key.id })
  const zoe = { type: 'setUser', name: 'zoe', isNew: false } as const
  await run({ ...zoe, paths: ['/trip/day'], readOnlyPaths: [] })
  await run({ ...zoe, paths: ['/trip', '/family'], showPast: ['/family'] })
  await run({ ...zoe, hidePast: ['/family'] })
  await run({ type: 'removeUser', name: 'zoe' })
  const token = { type: 'createToken', ...link, role: 'reader' } as const
  await run({ ...token, id: 'triptoken', paths: ['/trip'], hidesPast: true })
  await run({ ...token, id: 'metricstoken', paths: ['/'], forMetrics: true })
  await run({ type: 'createS3Key', ...key, id: 'D'.repeat(20), hidesPast: true })
}

async function readOnlyFolders(log: Recorder): Promise<void> {
  const { run } = log
  await log.put('/kid/school/grades/math', 'B')
  const folders = { paths: ['/kid', '/kid/school/grades'], readOnlyPaths: ['/kid/school/grades'] }
  await run({ type: 'setUser', name: 'kid', isNew: true, ...folders })
  const id = 'B'.repeat(20)
  await run({ type: 'createS3Key', id, path: '/', sealed: bytes(60), readOnly: false, user: 'kid' })
  const key = { needs: 'write', skipsPathCheck: false, kind: 's3Key', id, version: 0 } as const
  const asKid = { caller: encodeState(wire.Caller, key) }
  const items = [{ from: place('/kid/school/grades/math'), to: place('/kid/math') }]
  await run({ type: 'copy', items, by }, asKid)
  for (const path of ['/kid/school/grades/math', '/kid/school']) {
    const outcome = await log.propose(
      { type: 'remove', place: place(path), recursive: true },
      asKid,
    )
    expect(outcome).toMatchObject({ reason: 'READ_ONLY_FOLDER' })
  }
}

async function people(log: Recorder): Promise<void> {
  const { run } = log
  const password = { salt: bytes(16), hash: bytes(32), log2N: 15, r: 8, p: 1 }
  await run({ type: 'setUser', name: 'mira', isNew: true, paths: ['/home/mira'], password })
  const version = log.index
  const passkey = { name: 'Firefox', id: bytes(16), publicKey: bytes(40) }
  await run({ type: 'setUser', name: 'mira', isNew: false, passkey })
  const login = {
    id: 'l1',
    name: 'Firefox',
    from: '192.0.2.1',
    nodeName: 'a',
    createdAtMs: TIME_MS,
  }
  await run({ type: 'addLogin', user: 'mira', version, login })
  const mira = { needs: 'write', skipsPathCheck: false, kind: 'user', id: 'mira', version } as const
  const asMira = { caller: encodeState(wire.Caller, mira) }
  const star = { id: 1, isDirectory: true, directoryId: 0, name: 'letters' }
  await run({ type: 'setStars', added: [star], removed: [] }, asMira)
  await run({ type: 'mkdir', place: place('/home/mira/b'), attributes, parents: false }, asMira)
  await log.propose({ type: 'mkdir', place: place('/other'), attributes, parents: false }, asMira)
  await run({ type: 'endLogins', user: 'mira', ids: ['l1'] })

  const id = 'link0000'
  const token = {
    secretHash: bytes(32),
    user: 'mira',
    label: '',
    paths: ['/home/mira'],
    parent: '',
  }
  await run({ type: 'createToken', id, role: 'reader', share: 'view', ttlMs: DAY_MS, ...token })
  await run({ type: 'setLink', id, share: 'drop', password, limitBytes: 1e9, limitFiles: 10 })
  await run({ type: 'countGuestFile', id, sizeBytes: 5, isTakenBack: false })
  await run({ type: 'removeTokens', ids: [id] })
  await run({ type: 'resetUser', name: 'mira' })
  await run({ type: 'removeUser', name: 'mira' })
  const authority = { certificate: bytes(50), hosts: ['nas.example'], sealedKey: bytes(40) }
  await run({ type: 'setAuthority', name: 'first', ...authority })
  await run({ type: 'replaceAuthority', name: 'second', ...authority })
}

async function devices({ run }: Recorder): Promise<void> {
  const id = 'device00'
  const token = { id, secretHash: bytes(32), user: '', label: '', paths: ['/'], parent: '' }
  await run({ type: 'createToken', role: 'writer', device: 'invited', ttlMs: HOUR_MS, ...token })
  await run({
    type: 'joinDevice',
    id,
    codeHash: bytes(32),
    secretHash: bytes(32, 1),
    name: 'laptop',
  })
  const path = '/letters'
  const counts = { files: 9, pending: 3, conflicts: 2, problems: 1 }
  const pairs = [{ path, state: 'asking', message: 'many files are gone', ...counts }]
  await run({ type: 'noteDevice', id, agoMs: 5, pairs })
  const question = {
    id: 'q1',
    asker: id,
    pair: 'p',
    path,
    isInDrive: true,
    changesId: 'c',
    atMs: 0,
  }
  const places = [{ path, isFolder: true, removed: 9, replaced: 1 }]
  await run({ type: 'askQuestion', question, changes: { places, fingerprints: 'AAAA' } })
  await run({ type: 'answerQuestion', user: '', id: 'q1', choice: 'merge' })
  await run({ type: 'removeQuestions', user: '', ids: ['q1'] })
}

async function locks({ run }: Recorder): Promise<void> {
  const open = { type: 'openLockSession', holder: A, ttlMs: MINUTE_MS } as const
  const sessions = [(await run(open)).session, (await run(open)).session]
  const file = { kind: 'range', id: 5, name: '' } as const
  for (const session of sessions) {
    await run({ type: 'renewLockSession', session, ttlMs: MINUTE_MS, transactions: [] })
    const lock = { isExclusive: true, session, owner: 'o', start: 0, end: 10 }
    await run({ type: 'setLock', action: 'wait', file, lock })
  }
  await run({ type: 'endLockSessions', sessions: sessions.slice(0, 1) })
  await run({ type: 'reviewLocks', files: [file] })
}

async function vaults(log: Recorder): Promise<void> {
  const { run } = log
  const place = { location: 's3://backup/home', endpoint: '', region: '', ca: '', login: bytes(9) }
  const rules = { paths: ['/'], limitBytesPerSecond: 0, lockMs: DAY_MS, isReadOnly: false }
  const settings = { ...place, ...rules, recipient: 'age1' }
  for (const name of ['gone', 'v'])
    await run({ type: 'putVault', id: name, name, formerId: '', settings, writer: A })
  const id = 'v'
  const { turn } = await run({ type: 'claimVault', id, turn: log.index, writer: B })
  await run({ type: 'removeVault', name: 'gone' })
  const state = { ...emptyVaultState(), snapshots: 1, storedBytes: 65_592 }
  await run({ type: 'noteVault', id, turn, state, retired: ['packs/00/00'], isDeleted: false })
  const traffic = { writeRequests: 1, uploadedBytes: 2, readRequests: 3, downloadedBytes: 4 }
  await run({ type: 'countVaultTraffic', id, traffic })
  const policy = { needed: 1, shards: 1, announce: false, cold: { vault: 'v', afterMs: 1000 } }
  await run({ type: 'setPolicy', name: 'cold', policy })
  await log.put('/cold', 'cold', { policy: 'cold' })
  const fileIds = [fileId('cold')]
  await run({ type: 'noteUse', fileIds })
  log.timeMs += MINUTE_MS
  await run({ type: 'coolContents', id, turn, fileIds })
  await run({ type: 'noteColdFault', id, turn, fileIds, fault: 'lost' })
  await log.propose({ type: 'removeVault', name: 'v' })

  const scope = { paths: ['/'], excludedPaths: ['/anna'] }
  const excluding = { type: 'putVault', settings: { ...settings, ...scope }, writer: A } as const
  // It is refused, because this vault has a cold file.
  await log.propose({ ...excluding, id, name: 'v', formerId: id })
  await run({ ...excluding, id: 'w', name: 'w', formerId: '' })
  const newest = { name: 'snapshots/00', sequence: 1, height: 1, timeMs: 1, missing: 0, ...scope }
  const found = { ...state, newest, nestedVaults: ['s3://photos/home'] }
  await run({
    type: 'noteVault',
    id: 'w',
    turn: log.index,
    state: found,
    retired: [],
    isDeleted: false,
  })
  await run({ type: 'coolContents', id, turn, fileIds, checkedIndex: log.index })
}

async function history({ run, machine }: Recorder): Promise<void> {
  await run({ type: 'setHistoryKey', id: '0123abcd' })
  const root = 'ab'.repeat(32)
  for (const fill of [1, 2]) {
    const { index } = await run({ type: 'seal', secret: bytes(8, fill) })
    const text = formatBlock({ ...readSeal(machine.state)!.block, root })
    const signature = new Uint8Array(sign(null, Buffer.from(text), VOTER.key))
    await run({ type: 'signBlock', index, root, signer: A, signature })
  }
  await run({ type: 'releaseBlocks', heights: [1] })
  const kept = { allMs: HOUR_MS, hourlyMs: DAY_MS, dailyMs: 30 * DAY_MS, weeklyMs: 0, monthlyMs: 0 }
  await run({ type: 'setRetention', lockMs: HOUR_MS, ...kept })
  await run({ type: 'countRunning', ranMs: 5 })
}

async function accidents(log: Recorder): Promise<void> {
  const { run } = log
  await log.put('/late', 'late')
  const last = { peerId: D, incarnation: 4 }
  await run({ type: 'drainNode', draining: true, ...last })
  await run({ type: 'retireNode', revocation: 'everything', ...last })
  await run({ type: 'forgetNode', ...last })
  await run({
    type: 'finishRevocation',
    peerId: D,
    revocation: 'everything',
    historyKeyId: '4567abcd',
  })
  const written = slicesAt([A, B, C], 2, { name: 'found' })
  await run({ type: 'claimSlices', fileId: fileId('cold'), written })
  await run({ type: 'noteSetBack', generation: 1, id: 'restored' })

  log.timeMs -= HOUR_MS
  await run({ type: 'correctTime', shiftMs: -HOUR_MS, notBeforeMs: 0 })
  const keys = [keyOf(PREFIX.nodes, D), keyOf(PREFIX.entries, 0, '/', 'late')]
  await run({ type: 'correctDates', atMs: log.timeMs, keys, isLast: true })
  const survivor = { peerId: A, incarnation: 5 }
  await run({ type: 'refoundCluster', clusterId: 'c2', formerId: 'c1', lost: [B, C], ...survivor })
}
