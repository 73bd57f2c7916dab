/** Every method of the API declares its scope, and those about the machine cover all its disks. */
import { describe, expect, test } from 'vitest'
import * as contract from '../../src/api-protocol/index.js'
import { DpsError } from '../../src/base/index.js'
import type { ApiClient } from '../../src/client/index.js'
import type { NodeStatus } from '../../src/gateway/services.js'
import { type DiskConnection, fanOutStream } from '../../src/protected-disks/index.js'
import { collect } from '../support/files.js'
import { freePort } from '../support/test-cluster.js'
import { aborted, type Fakes, startApi } from './fakes.js'

/**
 * The scopes of the methods:
 *
 * - `machine`: it is about what this node stores or does, so it goes through `WholeMachine`.
 * - `host`: it is about something that only the host has, such as its identity, clients and pins.
 * - `drive`: it is about the whole drive, which includes the disks as members.
 */
const SCOPES: Record<string, { machine?: string; host?: string; drive?: string }> = {
  AccessService: {
    host: 'webLogin showAddress setLan listAudit',
    drive: `whoAmI listUsers setUser addPasskey removePasskey showAccount changePassword
      endLogin removeUser listTokens createToken setLink removeToken`,
  },
  NodeService: {
    machine: 'status swarmContribution diagnose listWorkers',
    host: `id stop swarmPeers swarmAddrs swarmConnect swarmIntroduce swarmDisconnect
      resolveName findProviders provide ping`,
  },
  ContentService: {
    machine: 'collect verify',
    host: `publishPaths publishFilteredPaths publishDirectory fetch readSmallFiles list stat
      listChunks offerToIpfs pinAdd pinRemove pinList keepFolder releaseFolder keptFolders`,
  },
  BytesService: {
    drive: 'readBytes writeBytes',
  },
  ClusterService: {
    host: 'join leave onlyCopies recover rejoin',
    drive: `clusterStatus invite listInvitations removeInvitation promote demote remove transfer
      markRestored showAuthority replaceAuthority addRelay removeRelay setWebAddress`,
  },
  DeviceService: {
    drive: `inviteDevice addAppDevice showAppLogin listDevices reportDevice askQuestion
      listQuestions answerQuestion readAnswers`,
  },
  DiskService: {
    machine: 'listDisks',
    host: 'addDisk protectDisks previewProtection retireDisk',
  },
  DurabilityService: {
    machine: 'scrubStatus runScrub pauseScrub',
    drive: `repairStatus listEndangeredFiles balanceStatus balance listNodes drainNode
      undrainNode setNode listPolicies showPolicy estimateRoom setPolicy applyPolicy
      removePolicy checkCopies readBackCopies`,
  },
  EditService: {
    host: `openRead openWrite readFile seekFile writeFile resizeFile zeroRange copyRange
      setFileAttributes statFile syncFile closeFile saveFiles lockFile unlockFile testLock
      claimMapping renamePath unlinkPath setUserAttribute keepOpen copyStored saveCheckpoint
      dropCheckpoint`,
  },
  HistoryService: {
    host: 'verifyHistory',
    drive: `listBlocks showBlock diffBlocks restoreHistory seal exportHistory findInHistory
      purge showRetention setRetention checkSealedContents importHistory showHistoryKey
      createHistoryKey addHistoryKey rebuild`,
  },
  MonitorService: {
    host: 'readSamples',
    drive: `watchCluster whatIf runDrill listSafeguards listAlertChannels setAlertChannel
      testAlertChannel removeAlertChannel`,
  },
  NamespaceService: {
    drive: `putPath mkdir symlink move settleConflict copy putContent removePath setExpiry
      setAttributes setQuota cancelUploads listQuotas statPath listPath searchPaths
      listStars setStars followChanges`,
  },
  RecoveryService: {
    // `integration/recover` covers the disks.
    host: 'inspectRecovery importNewer restoreFiles noteRecovery watchRecovery',
  },
  S3Service: {
    drive: 'createKey listKeys removeKey listPublic withdrawPublic',
  },
  SyncService: {
    drive: 'checkFolder applyChanges readFiles listChunks listDraft hashFile listLostFiles',
  },
  VaultService: {
    drive: `listVaults listVaultSnapshots addVault setVault removeVault takeOverVault
      runVaultTask rebuildFromVault`,
  },
  VersionsService: {
    drive: 'listVersions listTrash restore undo emptyTrash setUndoWindow listUndoWindows',
  },
}

const methodsWith = (...scopes: ('machine' | 'host' | 'drive')[]) =>
  Object.entries(SCOPES).flatMap(([service, methods]) =>
    scopes.flatMap(
      (scope) => methods[scope]?.split(/\s+/).map((name) => `${service}/${name}`) ?? [],
    ),
  )

test('every method declares its scope', () => {
  const defined = Object.values(contract)
    .filter((each) => typeof each === 'object' && 'methods' in each)
    .flatMap(({ name, methods }) => methods.map(({ localName }) => `${name}/${localName}`))
  expect(methodsWith('machine', 'host', 'drive').sort()).toEqual(defined.sort())
})

const NO_SPACE = { usedBytes: 0, freeBytes: 0, leftBytes: 0, capacityBytes: 0 }

/** The services of a process in which every figure is `n`. */
function processWith(n: number) {
  const scrub = { state: 'on' as 'on' | 'paused', periodMs: 1, startedMs: n, done: 1 / n }
  async function* verify() {
    yield { type: 'progress', checked: n, total: n, bytes: n } as const
    yield {
      type: 'damaged',
      cid: `chunk-${n}`,
      reason: '',
      repaired: false,
      files: [] as string[],
    } as const
    yield { type: 'summary', checked: n, damaged: 1, repaired: 0 } as const
  }
  const status = {
    ...{ online: true, disks: [], health: { ok: true, problems: [] } },
    content: { files: n, chunks: n, bytes: n },
  }
  return {
    node: {
      status: async () => status as unknown as NodeStatus,
      swarmContribution: async () => ({ storedBytes: n, servedBytes: n, provenRanges: n }),
      diagnose: async () => ({ n }),
      workers: async () => [{ name: `w${n}`, state: 'idle', steps: n, failures: 0, busyMs: 0 }],
    },
    disks: {
      list: async () => [{ id: 'd', path: '/own', ...NO_SPACE, usedBytes: n, state: 'ok' }],
    },
    verifier: { verify },
    collector: {
      async *collect() {
        yield { type: 'summary', chunks: n, bytes: n, reclaimedBytes: n, leased: [] }
      },
    },
    scrubber: {
      run: verify,
      status: () => ({ ...scrub, checked: n, damaged: 0, lastEndedMs: n, damagedDisks: [] }),
      setPaused: async () => void Object.assign(scrub, { state: 'paused' }),
    },
  } satisfies Fakes
}

async function connectionTo(path: string, fakes: Fakes): Promise<DiskConnection> {
  return { path, client: (await startApi(fakes)).client, isOffline: () => false }
}

/** Starts a host with the given disks. It lists `/a`, but has no report from it. */
async function startHost(disks: DiskConnection[], own: Fakes = {}): Promise<ApiClient> {
  const list = async () => [{ id: 'a', path: '/a', ...NO_SPACE, state: 'ok' as const }]
  const connections = async () => disks
  return (await startApi({ ...processWith(1), ...own, disks: { list, ...own.disks, connections } }))
    .client
}

async function summaryOf(events: AsyncIterable<{ event: { value?: object | undefined } }>) {
  return (await collect(events)).at(-1)!.event.value
}

const CHECKED = { checked: 11, damaged: 2, repaired: 0 }
const CALLS: Record<string, [(client: ApiClient) => Promise<unknown>, object]> = {
  'NodeService/status': [({ node }) => node.status({}), { content: { chunks: 11, bytes: 11 } }],
  'NodeService/swarmContribution': [({ node }) => node.swarmContribution({}), { storedBytes: 11 }],
  'NodeService/diagnose': [
    ({ node }) => node.diagnose({}),
    { json: '{"n":1,"protectedDisks":[{"disk":"/a","n":10}]}' },
  ],
  'NodeService/listWorkers': [
    ({ node }) => node.listWorkers({}),
    {
      workers: [
        { name: 'w1', disk: '' },
        { name: 'w10', disk: '/a' },
      ],
    },
  ],
  'DiskService/listDisks': [
    ({ disks }) => disks.listDisks({}),
    { disks: [{ id: 'a', path: '/a', usedBytes: 10 }] },
  ],
  'ContentService/collect': [({ content }) => summaryOf(content.collect({})), { chunks: 11 }],
  'ContentService/verify': [({ content }) => summaryOf(content.verify({})), CHECKED],
  'DurabilityService/runScrub': [({ durability }) => summaryOf(durability.runScrub({})), CHECKED],
  'DurabilityService/scrubStatus': [
    ({ durability }) => durability.scrubStatus({}),
    { state: 'on', checked: 11, done: 0.1, lastEndedMs: 1 },
  ],
  'DurabilityService/pauseScrub': [
    ({ durability }) => durability.pauseScrub({ paused: true }),
    { state: 'paused', checked: 11 },
  ],
}

test.for(methodsWith('machine'))('%s covers the disks, and names those that fail', async (name) => {
  const [call, expected] = CALLS[name]!
  // An ephemeral port could be reused by one of the next servers, which would then respond.
  const exited = await startApi({}, { port: await freePort() })
  await exited.server.stop()
  const host = await startHost([
    await connectionTo('/a', processWith(10)),
    { path: '/b', failure: new DpsError('NOT_FOUND', 'it is missing', { hint: 'mount it' }) },
    { path: '/c', client: exited.client, isOffline: () => false },
  ])
  expect(await call(host)).toMatchObject({
    ...expected,
    skippedDisks: [
      { path: '/b', reason: 'it is missing', hint: 'mount it' },
      { path: '/c', reason: 'it is not responding' },
    ],
  })
})

test('status claims no tolerance while it names a disk that the cluster has not missed yet', async () => {
  const summary = 'The drive can tolerate the loss of 1 disk'
  const health = { ok: true, problems: [], failuresTolerated: 1, summary }
  const node = {
    status: async () => ({ online: true, disks: [], health }) as unknown as NodeStatus,
  }
  const healthWith = async (disk: DiskConnection) =>
    (await (await startHost([disk], { node })).node.status({})).health
  expect(await healthWith(await connectionTo('/a', processWith(10)))).toMatchObject({ summary })
  const doubtful = await healthWith({ path: '/a', failure: new DpsError('NOT_FOUND', 'missing') })
  expect(doubtful!.summary).toMatch(/may have no redundancy/)
  expect(doubtful!.failuresTolerated).toBeUndefined()
})

test('pausing the scrub pauses every disk, and one paused disk shows', async () => {
  const disk = processWith(10)
  const connections = [await connectionTo('/a', disk)]
  await (await startHost(connections)).durability.pauseScrub({ paused: true })
  expect(disk.scrubber.status().state).toBe('paused')
  expect((await (await startHost(connections)).durability.scrubStatus({})).state).toBe('paused')
})

test('a disk that fails halfway keeps its findings, and a failing host does not hide the disks', async () => {
  const { verify } = processWith(10).verifier
  async function* failing() {
    for await (const event of verify()) if (event.type !== 'summary') yield event
    throw new DpsError('DATA_LOSS', 'the metadata is corrupt')
  }
  const disks = [await connectionTo('/a', { verifier: { verify: failing } })]
  const events = await collect((await startHost(disks)).content.verify({}))
  expect(events.map(({ event }) => event.value)).toMatchObject([
    { cid: 'chunk-1', disk: '' },
    { cid: 'chunk-10', disk: '/a' },
    { damaged: 2, skippedDisks: [{ path: '/a', reason: 'the metadata is corrupt' }] },
  ])

  const seen: string[] = []
  const host = await startHost(disks, { verifier: { verify: failing } })
  const reading = async () => {
    for await (const { event } of host.content.verify({}))
      if (event.case === 'damaged') seen.push(event.value.disk)
  }
  await expect(reading()).rejects.toMatchObject({ code: 'DATA_LOSS' })
  expect(seen).toEqual(['', '/a'])

  const working = [await connectionTo('/a', processWith(10))]
  const list = async () => [{ id: 'd', path: '/own', ...NO_SPACE, state: 'ok' as const }]
  const partly = await startHost(working, { verifier: { verify: failing }, disks: { list } })
  expect(await summaryOf(partly.content.verify({}))).toMatchObject({
    checked: 10,
    skippedDisks: [{ path: '/own', reason: 'the metadata is corrupt' }],
  })
})

test("a disk that its process can't read is skipped, whether it is protected or not", async () => {
  const listing = (path: string, state: 'missing' | 'failing') => ({
    disks: { list: async () => [{ id: 'd', path, ...NO_SPACE, state }] },
  })
  const disk = await connectionTo('/a', { ...processWith(10), ...listing('/a/member', 'failing') })
  const host = await startHost([disk], listing('/added', 'missing'))
  expect(await summaryOf(host.content.verify({}))).toMatchObject({
    skippedDisks: [
      { path: '/added', reason: 'it is missing' },
      { path: '/a', reason: 'it is failing' },
    ],
  })
})

describe('a member that sends nothing', () => {
  /** Runs a verification that ends after the given number of probes, and returns its last result. */
  async function verifyDuring(probe: () => Promise<object[]>, { isOffline = false } = {}) {
    let probes = 0
    let finish = () => {}
    const finished = new Promise<void>((resolve) => {
      finish = resolve
    })
    const list = () => {
      // Each probe lists the disks twice.
      if (++probes === 7) finish()
      return probe() as never
    }
    async function* verify({ signal }: { signal?: AbortSignal } = {}) {
      await Promise.race([finished, aborted(signal!)])
      yield { type: 'summary', checked: 1, damaged: 0, repaired: 0 } as const
    }
    const disk = await connectionTo('/a', { verifier: { verify }, disks: { list } })
    const results = fanOutStream<unknown>(
      [{ ...disk, isOffline: () => isOffline }],
      { own: async function* () {}, member: (client, call) => client.content.verify({}, call) },
      { probes: { idleMs: 10, probeMs: 500, attempts: 2 } },
    )
    return (await collect(results)).at(-1)
  }
  const SKIPPED = { path: '/a', reason: 'it is not responding' }

  test('is awaited for as long as it responds to probes', async () => {
    expect(await verifyDuring(async () => [])).toMatchObject({ disk: '/a' })
    const responses = [[], [{ state: 'failing' }]]
    expect(await verifyDuring(async () => responses.pop() ?? [])).toMatchObject({ disk: '/a' })
  })

  test('is skipped if its process or its disk hangs, or the cluster has lost it', async () => {
    expect(await verifyDuring(() => new Promise(() => {}))).toMatchObject(SKIPPED)
    expect(await verifyDuring(async () => [{ state: 'failing' }])).toMatchObject(SKIPPED)
    expect(await verifyDuring(async () => [], { isOffline: true })).toMatchObject(SKIPPED)
  })
})
