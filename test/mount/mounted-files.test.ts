/** What the mount asks the node, with a node that only answers. */
import { mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, expect, test, vi } from 'vitest'
import { type ApiMessage, clientMethodsOf } from '../../src/api-protocol/schema-codec.js'
import { DpsError } from '../../src/base/index.js'
import { encode } from '../../src/client/codec.js'
import { ChangeFollower } from '../../src/mount/changes.js'
import { EntryEdits } from '../../src/mount/entry-edits.js'
import { MountJournal } from '../../src/mount/journal.js'
import { LazyMount } from '../../src/mount/lazy-mount.js'
import { MountedFiles } from '../../src/mount/mounted-files.js'
import { OPEN } from '../../src/mount/protocol/numbers.js'
import { RemoteFiles } from '../../src/mount/remote-files.js'
import { StrandedFiles } from '../../src/mount/save-again.js'
import { SpaceReport } from '../../src/mount/space-report.js'
import { Tree } from '../../src/mount/tree.js'
import { cleanUp, tempDir } from '../support/temp.js'

const ROOT = {
  kind: 'directory',
  mode: 0o755,
  uid: 0,
  gid: 0,
  sizeBytes: 0,
  mtimeNs: 0n,
  ctimeNs: 0n,
  version: 1,
  cid: '',
  target: '',
  userAttributes: [],
}
const WRITE_ONLY = 1
const READ_WRITE = 2
const APPEND = 0o2000

const SERVICES = ['NodeService', 'DurabilityService', 'NamespaceService', 'EditService'] as const
const METHODS = new Map(SERVICES.flatMap((service) => [...clientMethodsOf(service)]))

/**
 * Records the calls. An answer that is an error is thrown, and a function is called with the
 * request.
 */
function fakeNode(answers: Record<string, object> = {}) {
  const calls: string[] = []
  const requests: Record<string, unknown> = {}
  const service = new Proxy(
    {},
    {
      get: (_, name: string) => async (request: unknown) => {
        calls.push(name)
        requests[name] = request
        // Like the real client, it refuses values that the API's types can't carry.
        encode(METHODS.get(name)!.input, request as ApiMessage)
        const given = answers[name] ?? {}
        const answer = typeof given === 'function' ? given(request) : given
        if (answer instanceof Error) throw answer
        return answer
      },
    },
  )
  const client = new Proxy({}, { get: () => service })
  const link = {
    signal: new AbortController().signal,
    epoch: 0,
    maxWaitMs: 120_000,
    call: async (work: (...args: unknown[]) => unknown): Promise<unknown> =>
      await work(client, { epoch: link.epoch }),
  }
  return { calls, requests, link: link as never }
}

const FILE = { mode: 0o644, uid: 0, gid: 0, mtimeNs: 0n, sizeBytes: 0, version: 0, cid: '' }
const NEW = { handle: 1, created: true, file: { ...FILE, isChanged: true } }
const COMMITTED = { ...FILE, sizeBytes: 3, version: 5, cid: 'committed', isChanged: false }
const COMMITTED_FACTS = { version: 5, cid: 'committed' }
const UNKNOWN_HANDLE = new DpsError('FAILED_PRECONDITION', 'no file is open with handle 1')

function textAt(offset: number, text: string, appends = false) {
  return { offset, data: Buffer.from(text), appends }
}

/** Reads of committed contents return their CIDs. */
function mountOf(
  answers: Record<string, object>,
  successorOf?: { journal: MountJournal; path: string; hasEnded?: boolean },
  isStrict = false,
) {
  const { calls, requests, link } = fakeNode(answers)
  successorOf?.journal.flush()
  const path = successorOf?.path ?? join(tempDir(), 'journal')
  const journal = new MountJournal(path, successorOf !== undefined && !successorOf.hasEnded)
  const log: string[] = []
  const remotes = new RemoteFiles(link, journal.client)
  const onFailure = (error: unknown) => log.push(`${error}`)
  const stranded = new StrandedFiles({ link, remotes, journal, onFailure })
  cleanUp(() => stranded.stop())
  const init = { path: '/', height: 0, isStrict }
  const tree = new Tree({ ...init, link, root: ROOT as never, journal })
  const reader = { read: ({ cid }: { cid: string }) => [Buffer.from(cid)] }
  const forget = async () => void calls.push('forget')
  const files = new MountedFiles({
    tree,
    link,
    remotes,
    journal,
    reader: reader as never,
    forget,
    stranded,
  })
  const create = async (name: string, flags: number, folder = tree.inodes.root) => {
    const entry = { name, flags, mode: 0o644, uid: 0, gid: 0, exclusive: false }
    const [inode, { handle }] = await files.create(folder, entry)
    const file = { node: inode.node, handle }
    await files.write(file, textAt(0, 'new'))
    return { inode, file }
  }
  return { calls, requests, files, tree, journal, path, create, link, log }
}

test('mount: only log files are committed on a timer', async () => {
  const answers = { openWrite: NEW, writeFile: FILE, syncFile: FILE }
  const { calls, files, create } = mountOf(answers)
  await create('half', WRITE_ONLY)
  await files.sendKeepalive()
  await files.settled()
  expect(calls).not.toContain('syncFile')
  await create('log', WRITE_ONLY | APPEND)
  await files.sendKeepalive()
  await files.settled()
  expect(calls.filter((name) => name === 'syncFile')).toHaveLength(1)
})

test('mount: data is appended after what other machines have written to the file', async () => {
  const state = { ...FILE, sizeBytes: 8 }
  const answers = { openWrite: { ...NEW, file: state }, writeFile: state, syncFile: state }
  const { calls, requests, files, create } = mountOf(answers)
  const { file } = await create('log', WRITE_ONLY | APPEND)
  await files.sync(file)
  // The kernel believes that the file has 4 bytes.
  await files.write(file, textAt(4, 'one', true))
  await files.write(file, textAt(7, 'two', true))
  await files.sync(file)
  expect(requests.writeFile).toMatchObject({ ranges: [{ offset: 8, data: Buffer.from('onetwo') }] })
  expect(calls).toContain('forget')
})

test('mount: after the node and server crash, a program continues with the data that it synced', async () => {
  const first = mountOf({ openWrite: NEW, writeFile: FILE, syncFile: COMMITTED })
  const { file } = await first.create('a', READ_WRITE)
  await first.files.sync(file)
  const { files } = mountOf({ statFile: UNKNOWN_HANDLE }, first)
  await files.recover()
  expect(String(files.read(file, 0, 100))).toBe('committed')
})

test.each([
  { writer: 'this mount', isOwn: true },
  { writer: 'another machine', isOwn: false },
])('mount: after a lost response, a commit by $writer is recognized', async ({ isOwn }) => {
  let entry = COMMITTED
  const opened = () => ({ handle: entry === COMMITTED ? 1 : 2, file: entry })
  const syncFile = ({ handle, mtimeNs }: { handle: number; mtimeNs: bigint }) => {
    if (handle === 2) return entry
    entry = { ...COMMITTED, version: 6, cid: 'newer', mtimeNs: isOwn ? mtimeNs : 7n }
    return UNKNOWN_HANDLE
  }
  const unknown = { statFile: UNKNOWN_HANDLE, closeFile: UNKNOWN_HANDLE }
  const answers = {
    openWrite: opened,
    writeFile: () => ({ ...entry, isChanged: true }),
    syncFile,
    ...unknown,
  }
  const { files, create, requests } = mountOf(answers)
  const { file } = await create('a', WRITE_ONLY)
  const outcome = await files.sync(file).catch((error) => error.code)
  expect(outcome).toBe(isOwn ? undefined : 'ABORTED')
  if (isOwn) expect(requests.writeFile).toMatchObject({ handle: 2, ranges: [{ offset: 0 }] })
})

test('mount: a file whose changes failed can be reopened, and has its old content', async () => {
  const opened = { handle: 1, created: false, file: { ...COMMITTED } }
  const full = new DpsError('RESOURCE_EXHAUSTED', 'the disk is full')
  const entry = { kind: 'file', ...COMMITTED, ctimeNs: 0n, target: '', userAttributes: [] }
  const answers = { openWrite: opened, writeFile: full, closeFile: COMMITTED, statPath: { entry } }
  const { calls, files, tree } = mountOf(answers)
  const inode = await tree.load(tree.inodes.root, 'a')
  const { node } = inode
  const flags = async () => (await files.open(inode, 0)).flags
  expect([await flags(), await flags()]).toEqual([0, OPEN.keepCache])
  const { handle } = await files.open(inode, READ_WRITE)
  await files.write({ node, handle }, textAt(0, 'lost'))
  await expect(files.flush({ node, handle })).rejects.toThrow('a write to the file failed')
  // The program still has it open.
  const again = await files.open(inode, 0)
  expect(again.flags).toBe(0)
  expect(calls).toContain('forget')
  expect(String(files.read({ node, handle: again.handle }, 0, 100))).toBe('committed')
  expect(() => files.read({ node, handle }, 0, 100)).toThrow()
  files.release(handle)
  // The last program that writes closes it this time.
  const last = await files.open(inode, READ_WRITE)
  await files.write({ node, handle: last.handle }, textAt(0, 'lost'))
  await files.flush({ node, handle: last.handle }).catch(() => {})
  calls.splice(0)
  files.release(last.handle)
  await files.settled()
  await files.open(inode, 0)
  expect(calls).toContain('forget')
})

test('mount: with a quota, closing a small file reports that there is no free space', async () => {
  const openWrite = { ...NEW, file: { ...NEW.file, hasQuota: true } }
  const writeFile = new DpsError('RESOURCE_EXHAUSTED', 'no free space in /')
  const { files, create } = mountOf({ openWrite, writeFile })
  const { file } = await create('a', WRITE_ONLY)
  await expect(files.flush(file)).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
})

test('mount: with strict consistency, only a program that wrote to the file commits it on close', async () => {
  const answers = { openWrite: NEW, writeFile: FILE, syncFile: COMMITTED }
  const { calls, files, create } = mountOf(answers, undefined, true)
  const { inode, file } = await create('a', WRITE_ONLY)
  const { handle } = await files.open(inode, 0)
  await files.flush({ node: inode.node, handle })
  expect(calls).not.toContain('syncFile')
  await files.flush(file)
  expect(calls).toContain('syncFile')
})

test('mount: a program can sync a file that another one has closed', async () => {
  const answers = { openWrite: NEW, closeFile: COMMITTED, syncFile: UNKNOWN_HANDLE }
  const { calls, files, create } = mountOf(answers)
  const { inode, file } = await create('a', WRITE_ONLY)
  files.release(file.handle)
  const { handle } = await files.open(inode, 0)
  await files.sync({ node: inode.node, handle })
  expect(calls).toContain('closeFile')
})

test('mount: after a crash, requests are answered without a node', async () => {
  const journal = {
    writings: () => [{ node: 2, handle: 1, state: 'sent' as const }],
    locks: () => [],
  }
  let isRunning = false
  const system = { answer: () => [Buffer.from('done')] }
  const starting = new LazyMount(async () => {
    if (isRunning) return { system }
    throw new DpsError('UNAVAILABLE', 'no node is running')
  }, journal)
  const flush = async (node: number) => {
    return starting.answer({ operation: 'flush', node, handle: 1, owner: 0n } as never)
  }
  const running = starting.run({ retries: true })
  // The program that starts the node may have closed this file.
  expect(await flush(3)).toEqual([])
  await expect(flush(2)).rejects.toThrow('no node is running')
  isRunning = true
  await running
  expect(String(await flush(2))).toBe('done')
})

test('mount: the node is not queried for missing names in a folder where only this mount creates folders', async () => {
  const report = (path: string) => follower.apply({ kind: 'added', path, version: 9 } as never)
  const mkdir = ({ path }: { path: string }) => {
    report(path)
    if (path === '/taken') throw new DpsError('ALREADY_EXISTS', 'another machine was faster')
    return {}
  }
  const { tree, link, files, calls } = mountOf({ mkdir, statPath: { entry: ROOT } })
  const follower = new ChangeFollower(tree, link, () => {})
  const entries = new EntryEdits({ tree, link, files })
  const { root } = tree.inodes
  tree.feed.connect(['/'])
  root.isComplete = true
  await entries.mkdir(root, { name: 'own', mode: 0o755, uid: 0, gid: 0 })
  calls.length = 0
  await expect(tree.lookUp(root, 'missing')).rejects.toMatchObject({ error: 'ENOENT' })
  expect(calls).toEqual([])
  await expect(
    entries.mkdir(root, { name: 'taken', mode: 0o755, uid: 0, gid: 0 }),
  ).rejects.toThrow()
  expect((await tree.lookUp(root, 'taken')).facts.kind).toBe('directory')
})

test.each([
  { isChangedLater: false, last: 'setAttributes' },
  { isChangedLater: true, last: 'committed' },
])(
  "mount: a folder's timestamp survives the commits of files that were closed earlier (%o)",
  async ({ isChangedLater, last }) => {
    let commit = () => {}
    const committed = new Promise((resolve) => {
      commit = () => resolve(COMMITTED)
    })
    const answers = { openWrite: NEW, closeFile: () => committed, statPath: { entry: ROOT } }
    const { tree, link, files, calls, create } = mountOf(answers)
    files.release((await create('file', WRITE_ONLY)).file.handle)
    await new EntryEdits({ tree, link, files }).setAttributes(tree.inodes.root, { mtimeNs: 5n })
    if (isChangedLater) await create('later', WRITE_ONLY)
    calls.push('committed')
    commit()
    await files.settled()
    expect(calls.findLast((call) => call !== 'statPath')).toBe(last)
  },
)

test('mount: writes are sent to the node while earlier ones are in flight, unless they overlap', async () => {
  const answers: (() => void)[] = []
  const writeFile = () => new Promise((resolve) => answers.push(() => resolve(FILE)))
  const { files, create } = mountOf({ openWrite: NEW, writeFile })
  const { file } = await create('file', WRITE_ONLY)
  const megabyte = 'x'.repeat(1024 * 1024)
  const write = async (at: number) => {
    await files.write(file, textAt(10 + at * megabyte.length, megabyte))
    await new Promise(setImmediate)
    return answers.length
  }
  // The first call has the text with which the file was created.
  expect([await write(0), await write(1), await write(1)]).toEqual([2, 3, 3])
  for (const answer of answers) answer()
  await expect.poll(() => answers.length).toBe(4)
})

test("mount: free space reflects the folder's policy", async () => {
  const status = {
    disks: [{ usedBytes: 4096, freeBytes: 2 ** 40 }],
    content: { files: 3 },
    vaults: [],
  }
  const { link } = fakeNode({
    status,
    showPolicy: { usableBytes: 8192 },
    statPath: { policy: 'a' },
    listQuotas: { quotas: [{ path: '/small', limitBytes: 8192, usedBytes: 4096 }] },
  })
  // Blocks of 4 KiB: all, free, available.
  const blocksAt = async (path: string) => {
    const [answer] = await new SpaceReport(link, '/').answer(path)
    return [0, 8, 16].map((at) => answer!.readBigUInt64LE(at))
  }
  expect(await blocksAt('/smaller')).toEqual([3n, 2n, 2n])
  expect(await blocksAt('/small/a')).toEqual([2n, 1n, 1n])
})

/**
 * Creates and closes files in the root until the mount no longer asks the node for each of them.
 */
async function filledFolder(
  answers: Record<string, object> = {},
  successorOf?: Parameters<typeof mountOf>[1],
) {
  // A folder counts as being filled only for some seconds.
  vi.useFakeTimers({ toFake: ['performance'] })
  const saveFiles = ({ saved }: { saved: unknown[] }) => ({ files: saved.map(() => COMMITTED) })
  const known = { openWrite: NEW, closeFile: COMMITTED, saveFiles }
  const mount = mountOf({ ...known, ...answers }, successorOf)
  mount.tree.feed.connect(['/'])
  for (let i = 0; i < 4; i++) mount.files.release((await mount.create(`first${i}`, 1)).file.handle)
  await mount.files.settled()
  mount.calls.length = 0
  return mount
}

afterEach(() => vi.useRealTimers())

test('mount: new files in a folder that is being filled are sent to the node in batches', async () => {
  const { calls, files, create } = await filledFolder()
  const created = []
  for (let i = 0; i < 100; i++) created.push(await create(`file${i}`, WRITE_ONLY))
  expect(calls).toEqual([])
  for (const { file } of created) files.release(file.handle)
  await files.settled()
  expect(calls).toEqual(['saveFiles', 'saveFiles', 'saveFiles'])
  for (const { inode } of created) expect(inode.facts).toMatchObject(COMMITTED_FACTS)
})

test('mount: the node knows about a new file before its program syncs it or gives it another name', async () => {
  const { calls, files, create } = await filledFolder({ writeFile: FILE, syncFile: COMMITTED })
  const synced = await create('synced', WRITE_ONLY)
  await files.sync(synced.file)
  expect(calls).toEqual(['openWrite', 'writeFile', 'syncFile'])
  const { inode } = await create('moved', WRITE_ONLY)
  await inode.edited!.ensureCreated()
  expect(calls.at(-1)).toBe('openWrite')
  expect(inode.edited!.handle).toBe(NEW.handle)
})

test('mount: a rejected new file does not affect the rest of its batch', async () => {
  const saveFiles = ({ saved }: { saved: { path: string }[] }) => {
    if (saved.some(({ path }) => path === '/refused')) throw new DpsError('PERMISSION_DENIED', 'no')
    return { files: saved.map(() => COMMITTED) }
  }
  const { files, create } = await filledFolder({ saveFiles })
  const created = []
  for (const name of ['a', 'b', 'c', 'refused', 'd']) created.push(await create(name, WRITE_ONLY))
  for (const { file } of created) files.release(file.handle)
  await files.settled()
  expect(created.map(({ inode }) => inode.facts.version)).toEqual([5, 5, 5, -1, 5])
})

test('mount: after a server crash, a program is told that its new file is lost', async () => {
  const first = await filledFolder()
  const { file } = await first.create('lost', WRITE_ONLY)
  const { files } = mountOf({ closeFile: UNKNOWN_HANDLE }, first)
  await files.recover()
  expect(() => files.write(file, textAt(3, 'more'))).toThrow(
    expect.objectContaining({ error: 'EIO' }),
  )
})

const FULL = new DpsError('RESOURCE_EXHAUSTED', 'the cluster is full')
const AWAY = new DpsError('UNAVAILABLE', 'there is no quorum')
const GONE = new DpsError('NOT_FOUND', 'it does not exist')
const DISCARDED = { ...FILE, isChanged: true, path: '' }
const RESCUED = ['/lost+found/*-a: new']

/** A node that refuses to save files while `refusal` is set. */
function storingNode(refusal?: Error) {
  const saveFiles = ({ saved }: { saved: { path: string; data: Buffer }[] }) => {
    if (node.refusal) throw node.refusal
    for (const { path, data } of saved) node.stored.push(`${path.replace(/\w{8}-/, '*-')}: ${data}`)
    return { files: [COMMITTED] }
  }
  const answers = { openWrite: NEW, closeFile: GONE, statPath: GONE, saveFiles }
  const node = { refusal, stored: [] as string[], answers }
  return node
}

/** A program has closed `/folder/a`, and only the journal has its content. */
async function closedFile(answers: Record<string, object> = { openWrite: NEW }) {
  const mount = mountOf(answers)
  const { inodes } = mount.tree
  const folder = inodes.put(inodes.root, 'folder', inodes.root.facts)
  const { inode, file } = await mount.create('a', WRITE_ONLY, folder)
  await mount.files.flush(file)
  const release = () => {
    mount.files.release(file.handle)
    return mount.files.settled()
  }
  return { ...mount, folder, inode, release }
}

async function nextMount(earlier: { journal: MountJournal; path: string }, refusal?: Error) {
  const { answers, stored } = storingNode(refusal)
  const mount = mountOf(answers, { ...earlier, hasEnded: true })
  await mount.files.settled()
  return { ...mount, stored }
}

test.each([FULL, AWAY, new DpsError('FAILED_PRECONDITION', 'lost+found is a file')])(
  'journal: a closed file whose folder is gone waits while $message',
  async (refusal) => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    const node = storingNode(refusal)
    const mount = await closedFile(node.answers)
    mount.tree.inodes.detach(mount.folder)
    await mount.release()
    expect(mount.log).toEqual([
      expect.stringContaining('1 closed file could not be saved to the drive yet'),
    ])
    node.refusal = undefined
    await vi.runOnlyPendingTimersAsync()
    expect(node.stored).toEqual(RESCUED)
    expect((await nextMount(mount)).stored).toEqual([])
  },
)

test.each([
  ['is still there', ['/folder/a: new']],
  ['is gone', RESCUED],
])(
  'journal: a file whose folder %s survives servers and mounts that cannot store it',
  async (folder, stored) => {
    for (const hasSuccessor of [false, true]) {
      const first = await closedFile()
      if (folder === 'is gone') first.tree.inodes.detach(first.folder)
      const answers = { ...storingNode(FULL).answers, closeFile: UNKNOWN_HANDLE, openWrite: FULL }
      const last = hasSuccessor ? mountOf(answers, first) : first
      if (hasSuccessor) await last.files.recover()
      await last.files.settled()
      const third = await nextMount(await nextMount(last, FULL), AWAY)
      expect((await nextMount(third)).stored).toEqual(stored)
    }
  },
)

test('journal: a pending file never overwrites a newer one', async () => {
  const { answers, stored } = storingNode()
  const entry = { version: 9, ctimeNs: 2n ** 62n, sha256: 'another' }
  const earlier = { ...(await closedFile()), hasEnded: true }
  await mountOf({ ...answers, statPath: { entry } }, earlier).files.settled()
  expect(stored).toEqual(RESCUED)
  const { requests } = await nextMount(await closedFile())
  expect(requests.saveFiles).toMatchObject({ saved: [{ version: 0 }] })
})

test.each(['released', 'opened again'])(
  'journal: a closed file whose writes the node rejected is stored after it was %s',
  async (how) => {
    const { answers, stored } = storingNode()
    const mount = await closedFile({ ...answers, writeFile: FULL, closeFile: FILE })
    // As a rename does.
    await expect(mount.inode.edited!.flush()).rejects.toThrow('a write to the file failed')
    if (how === 'opened again') await mount.files.open(mount.inode, 0).catch(() => {})
    await mount.release()
    expect(stored).toEqual(['/folder/a: new'])
  },
)

test.each([
  ['another machine', RESCUED],
  ['this machine', []],
])('journal: a closed file that %s removes before its commit', async (who, wanted) => {
  const { answers, stored } = storingNode()
  const mount = await closedFile({ ...answers, closeFile: DISCARDED })
  if (who === 'this machine') await new EntryEdits(mount).remove(mount.folder, 'a')
  await mount.release()
  expect(stored).toEqual(wanted)
})

test('journal: files after a corrupt line are recovered', async () => {
  const first = await closedFile()
  writeFileSync(first.path, readFileSync(first.path, 'utf8').replace('\n{', '\n\0'))
  expect((await nextMount(first)).stored).toEqual(RESCUED)
})

test('journal: an unwritable journal neither blocks a mount nor misleads its successor', async () => {
  const first = await closedFile()
  mkdirSync(`${first.path}.new`)
  expect([...new MountJournal(first.path, false, '/', 'second').stranded()]).toHaveLength(1)
  rmdirSync(`${first.path}.new`)
  expect(() => new MountJournal(first.path, true, '/', 'second')).toThrow('not the journal')
  expect((await nextMount(first)).stored).toEqual(['/folder/a: new'])
})

test('journal: when the next mount has taken it over, close waits for the commit', async () => {
  const first = mountOf({ openWrite: NEW, writeFile: FILE, syncFile: AWAY })
  const { file } = await first.create('a', WRITE_ONLY)
  await nextMount(first)
  await expect(first.files.flush(file)).rejects.toBe(AWAY)
})

test('mount: a batched file that is not in the journal keeps its content through an outage', async () => {
  const node = storingNode(AWAY)
  const { files, create } = await filledFolder({ saveFiles: node.answers.saveFiles })
  files.release((await create('late', WRITE_ONLY)).file.handle)
  await new Promise(setImmediate)
  node.refusal = undefined
  await files.settled()
  expect(node.stored).toEqual(['/late: new'])
})

test('mount: a file that was removed while its handle outlasted an outage is rescued', async () => {
  const { answers, stored } = storingNode()
  const file = { ...COMMITTED, path: '/a' }
  const changed = { ...file, isChanged: true }
  const opened = { openWrite: { handle: 1, file }, statFile: changed, writeFile: changed }
  const { files, create, link, journal } = mountOf({ ...answers, ...opened, mkdir: FULL })
  const { file: open } = await create('a', WRITE_ONLY)
  Object.assign(link, { epoch: 1 })
  await expect(files.sync(open)).rejects.toThrow('someone else removed /a')
  await expect.poll(() => [...journal.unsaved()]).toMatchObject([{ changes: [{ kind: 'write' }] }])
  expect(stored).toEqual([])
})

test('mount: a handle that outlasted an outage does not write over what its node committed for another client', async () => {
  const ours = { ...COMMITTED, path: '/a' }
  const theirs = { ...ours, version: 6, cid: 'theirs', mtimeNs: 7n }
  const opened = { openWrite: { handle: 1, file: ours }, writeFile: { ...ours, isChanged: true } }
  const later = { statFile: theirs, statPath: { entry: theirs }, syncFile: theirs, mkdir: FULL }
  const { files, create, link, calls } = mountOf({ ...opened, ...later })
  const { file } = await create('a', WRITE_ONLY)
  Object.assign(link, { epoch: 1 })
  await expect(files.sync(file)).rejects.toThrow('someone else changed /a')
  expect(calls).not.toContain('writeFile')
})

test('mount: a file that is being closed is not reopened for its mapping claim', async () => {
  let commit = (_: object) => {}
  const closing = new Promise((resolve) => {
    commit = resolve
  })
  const answers = { openWrite: { handle: 1, file: COMMITTED }, claimMapping: { isGranted: true } }
  const closed = { closeFile: () => closing, statFile: UNKNOWN_HANDLE }
  const { files, tree, calls } = mountOf({ ...answers, ...closed, keepOpen: { handles: 0 } })
  const entry = { name: 'a', flags: READ_WRITE, mode: 0o644, uid: 0, gid: 0, exclusive: false }
  const [, { handle }] = await files.create(tree.inodes.root, entry)
  files.release(handle)
  await files.sendKeepalive()
  await new Promise(setImmediate)
  commit(COMMITTED)
  await files.settled()
  expect(calls).not.toContain('statFile')
})

test.each([
  [{}, 'linked'],
  [{ cid: 'other' }, 'EEXIST'],
  [{ mtimeNs: 1n }, 'EEXIST'],
])('mount: a repeated link accepts only its own copy (%#)', async (difference, wanted) => {
  const entry = { ...ROOT, kind: 'file', cid: 'own' }
  const { tree, link, files } = mountOf({
    copy: new DpsError('ALREADY_EXISTS', 'the name is taken'),
    statPath: ({ path }: { path: string }) => ({
      entry: path === '/lock' ? { ...entry, ...difference } : entry,
    }),
  })
  const { call } = link as { call(work: (client: unknown) => unknown): unknown }
  const repeating = {
    call: (work: (...args: unknown[]) => unknown) =>
      call((client) => work(client, { isRepeated: true })),
  }
  const entries = new EntryEdits({ tree, link: repeating as never, files, linksAsCopies: true })
  const { root } = tree.inodes
  const outcome = await entries.link(await tree.lookUp(root, 'own'), root, 'lock').then(
    () => 'linked',
    ({ error }) => error,
  )
  expect(outcome).toBe(wanted)
})
