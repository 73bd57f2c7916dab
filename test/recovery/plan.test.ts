/** The plan of `recover` for each situation that a person can be in. */
import { expect, test } from 'vitest'
import { wordPlan } from '../../src/cli/recover/wording.js'
import type { Fact } from '../../src/health/index.js'
import type { OtherMember } from '../../src/metadata/index.js'
import type { DiskFacts, OwnFacts } from '../../src/recovery/facts.js'
import {
  planRecovery,
  type RecoveryChoices,
  type RecoveryFacts,
  type SourceFacts,
} from '../../src/recovery/index.js'
import { problemsOf } from '../support/problems.js'

const LAST = { term: 3, index: 100 }
const LATER = { term: 3, index: 200 }
const NONE = { count: 0, sizeBytes: 0, examples: [] }
const SOME = { count: 2, sizeBytes: 2048, examples: ['/new.jpg'] }
const REPLICA = { last: LAST, isLeader: false, hasFailed: false, isLogCorrupt: false }
const SILENT = { kind: 'silent' } as const
const ONLINE = { kind: 'replica', ...REPLICA } as const

function own(changes: Partial<OwnFacts> = {}): OwnFacts {
  return {
    ...{ ...REPLICA, peerId: 'nas', lineage: ['c1'], standing: 'member', isVoter: true },
    ...{ uncommitted: 0, others: [], newerThan: {}, isEmpty: false },
    state: { changedAtMs: 0, unreadable: { count: 0, paths: [] }, hasColdFiles: false },
    ...changes,
  }
}

function machine(name: string, response: OtherMember['response'], isSpare = false): OtherMember {
  return { peerId: name, title: name, machine: name, isSpare, isVoter: !isSpare, response }
}

function diskMember(name: string, response: OtherMember['response'] = SILENT): OtherMember {
  return { ...machine(name, response), title: `the disk /${name} on nas`, machine: 'nas' }
}

function listed(name: string, failure?: string): DiskFacts {
  return { path: `/${name}`, peerId: name, failure, hasDrive: failure === undefined }
}

/** The protected disk `name` of a machine that has the disks `all`. */
function disk(
  name: string,
  all: string[],
  history: Partial<SourceFacts['history']> = {},
): SourceFacts {
  const others = all.filter((each) => each !== name)
  const newerThan = Object.fromEntries(
    ['here', '/usb', ...others.map((each) => `/${each}`)].map((key) => [key, NONE]),
  )
  return {
    ...{ location: `/${name}`, kind: 'protected-disk', peerId: name, machine: 'nas' },
    members: [machine('nas', SILENT), ...others.map((each) => diskMember(each))],
    history: {
      lineage: ['c1'],
      last: LAST,
      changedAtMs: 0,
      ...history,
      newerThan: { ...newerThan, ...history.newerThan },
    },
  }
}

function vault(newerThan: Record<string, typeof SOME> = {}): SourceFacts {
  const history = { lineage: ['c1'], last: LAST, changedAtMs: 0, newerThan }
  return { location: '/usb', kind: 'vault', history }
}

const dataDir = (newer = SOME): SourceFacts => ({
  ...vault({ here: newer }),
  location: '/old',
  kind: 'data-directory',
})
const caused = (code: string, message: string, hint: string) =>
  ({ code, cause: { message, hint } }) as Fact
const withProblem = (fact: Fact) => ({ own: own(), problems: problemsOf([fact]) })
const unreadable = (failure: string) => ({ isRunning: false, failure })
const MISSING = 'it is missing'
const files = (count: number) => ({ ...SOME, count, pastCount: 0 })
const cannotRead = (all: number, restorable: number) => ({
  own: own(),
  unreadable: { all: files(all), restorable: files(restorable) },
})
/** A disk of the machine `nas`, which has asked the spare `desktop`. */
const withSpare = (response: OtherMember['response']): SourceFacts => ({
  ...disk('a', ['a']),
  members: [machine('nas', SILENT), machine('desktop', response, true)],
})

interface Row {
  facts: Partial<RecoveryFacts>
  choices?: RecoveryChoices
  /** The types of the steps, `blocked` if a person must act first, or `choice`. */
  plan: string
  /** What the plan says, with each line prefixed by its section. */
  says?: RegExp
}

const SITUATIONS: Record<string, Row> = {
  'after a crash or a power cut': { facts: { own: own(), isRunning: false }, plan: '' },

  // ---- A node doesn't start
  'another process uses the directory, or a port is in use': {
    facts: { own: own() },
    plan: '',
    says: /node is running/,
  },
  'a small file or config.toml is corrupt': {
    facts: unreadable('disk.json is corrupt'),
    plan: 'blocked',
    says: /^first: if you have a recent copy/,
  },
  'identity.key and its copy are lost': {
    facts: unreadable('its identity.key is missing'),
    plan: 'blocked',
    says: /advice: move \/data to \/data.broken.*recover \/data.broken/,
  },
  'the state and its checkpoint are corrupt, with protected disks': {
    facts: { ...unreadable('damaged'), disks: [listed('a')], sources: [disk('a', ['a'])] },
    plan: 'restore-from-disks',
  },
  'data of another format is not touched': {
    facts: { sources: [{ location: '/old', kind: 'data-directory', failure: 'its format is 9' }] },
    plan: 'blocked',
    says: /unseen: the data directory \/old: its format is 9/,
  },

  // ---- Problems of a drive that has a quorum
  'the disks are full': {
    facts: withProblem({ code: 'drive-full' }),
    plan: '',
    says: /advice: The cluster is full.*node ls/,
  },
  'a disk is missing': {
    facts: {
      own: own({ others: [diskMember('a', ONLINE), diskMember('b')] }),
      disks: [listed('a'), listed('b', MISSING)],
    },
    plan: '',
    says: /^first: mount the disk holding \/b.*unseen: the disk \/b.*advice: .*disk add \/b/s,
  },
  'a disk is read-only, unresponsive or reports I/O errors': {
    facts: withProblem({ code: 'disk-read-only', disk: '/a' }),
    plan: '',
    says: /advice: the file system of \/a is read-only/,
  },
  'a chunk is damaged': {
    facts: withProblem({ code: 'chunks-corrupt', count: 1, example: 'z1', reason: 'bad hash' }),
    plan: '',
    says: /advice: .*verify --repair/,
  },
  'a volume could not be repaired': {
    facts: withProblem(caused('volume-corrupt', 'a volume is corrupt', 'free some space')),
    plan: '',
    says: /advice: a volume is corrupt; free some space/,
  },
  'meta/ is corrupt': {
    facts: withProblem(caused('meta-corrupt', 'meta/ is corrupt', 'run: dps-node verify --repair')),
    plan: '',
    says: /advice: meta\/ is corrupt/,
  },
  'the log of a single node is corrupt': {
    facts: { own: own({ isLogCorrupt: true }) },
    plan: 'take-over',
    says: /losses: this node's log was damaged/,
  },
  'the log is corrupt, and a leader repairs it': {
    facts: {
      own: own({ isLogCorrupt: true, others: [machine('pi', { ...ONLINE, isLeader: true })] }),
    },
    plan: '',
  },
  'a disk of a pool is lost, and what is left is combined with the vault': {
    facts: { sources: [dataDir(), vault()] },
    plan: 'rebuild-from-vault take-over-vault restore-files import',
  },
  'an old disk has newer files': {
    facts: { ...withProblem({ code: 'files-lost' }), sources: [dataDir()] },
    plan: 'import',
    says: /found: the data directory \/old .*2 files \(2.0 KiB\) that the drive is missing/,
  },
  'files are lost, and nothing has them': {
    facts: { ...withProblem({ code: 'files-lost' }), sources: [dataDir(NONE)] },
    plan: '',
    says: /advice: Some files are lost.*repair ls/,
  },
  'a stale clone is in use, and its original has the data of unreadable files': {
    facts: {
      ...cannotRead(18, 18),
      disks: [listed('b')],
      sources: [{ ...disk('b', ['b']), location: '/original', supplies: files(18) }],
    },
    plan: 'restore-files',
    says: /the disk \/original can bring back 18 files/,
  },
  'a vault has some of the unreadable files': {
    facts: { ...cannotRead(5, 3), sources: [{ ...vault({ here: NONE }), supplies: files(3) }] },
    plan: 'restore-files',
    says: /the vault \/usb can bring back 3 files.*losses: 2 files will stay unreadable/s,
  },
  'two old disks have one slice each, and one has lost its list of files': {
    facts: {
      ...cannotRead(4, 4),
      sources: [
        { location: '/x', kind: 'disk', supplies: files(0) },
        { location: '/y', kind: 'protected-disk', failure: 'damaged', supplies: files(0) },
      ],
    },
    plan: 'restore-files',
    says: /together, these can bring back 4 files/,
  },
  'the unreadable files would not fit': {
    facts: { ...cannotRead(2, 2), sources: [dataDir(NONE)], freeBytes: 1024 },
    plan: 'blocked',
    says: /advice: the files won't fit: they need about 2.0 KiB, and there is space for 1.0 KiB/,
  },
  'the newer files would not fit': {
    facts: { own: own(), sources: [dataDir()], freeBytes: 1024 },
    plan: 'blocked',
  },
  'a clone of a missing disk is read-only': {
    facts: {
      ...cannotRead(2, 2),
      disks: [listed('b', MISSING)],
      sources: [{ ...disk('b', ['b']), location: '/x', isReadOnly: true, supplies: files(2) }],
    },
    plan: 'restore-files',
    says: /unseen: the disk \/b: it is missing/,
  },
  'a disk of the former server has nothing that the drive needs': {
    facts: { ...cannotRead(0, 0), own: own({ peerId: 'new' }), sources: [disk('a', ['a'])] },
    plan: '',
    says: /advice: the disk \/a is from an earlier installation.*disk protect \/a/,
  },
  'the newest snapshot of a vault is damaged': {
    facts: { sources: [{ ...vault(), warnings: ['the snapshot 12 is damaged'] }] },
    plan: 'rebuild-from-vault take-over-vault',
    says: /unseen: the vault \/usb: the snapshot 12 is damaged/,
  },
  'nothing is wrong': {
    facts: { own: own({ others: [machine('pi', ONLINE)] }), sources: [dataDir(NONE)] },
    plan: '',
    says: /inspected: \/data\ninspected: \/old\ninspected: pi/,
  },
  'a clock is wrong': {
    facts: withProblem({ code: 'clock-unset', clockMs: 0 }),
    plan: '',
    says: /advice: the clock is not set/,
  },

  // ---- Machines
  'one of three machines has died, or has changed its address': {
    facts: { own: own({ others: [machine('pi', ONLINE), machine('desktop', SILENT)] }) },
    plan: '',
    says: /unseen: desktop does not respond/,
  },
  'there is no quorum, because one of two machines is off or was stolen': {
    facts: { own: own({ others: [machine('pi', SILENT)] }) },
    plan: 'take-over',
    says: /^first: turn on pi.*losses: .*revocations.*advice: .*node remove --lost/s,
  },
  'the server has died': {
    facts: { own: own({ isVoter: false, others: [machine('server', SILENT)] }) },
    plan: 'take-over',
    says: /server will no longer be part of the drive/,
  },
  'the old server comes back, and can not take over again': {
    facts: {
      own: own({
        standing: 'superseded',
        others: [machine('pi', { kind: 'successor', hasLeader: true })],
      }),
    },
    choices: { continueFrom: 'here' },
    plan: 'blocked',
    says: /advice: pi has taken over.*cluster invite.*cluster join TOKEN/,
  },
  'the old server comes back, and its successor has died': {
    facts: { own: own({ standing: 'superseded', others: [machine('pi', SILENT)] }) },
    plan: 'choice',
    says: /^first: turn on pi/,
  },
  'a majority is lost, and another machine has a more complete log': {
    facts: {
      own: own({
        others: [
          machine('pi', { ...ONLINE, last: LATER }),
          ...['x', 'y', 'z'].map((name) => machine(name, SILENT)),
        ],
      }),
    },
    plan: 'blocked',
    says: /advice: pi has more recent changes, so run there/,
  },
  'the node was removed, or interrupted while joining': {
    facts: { own: own({ standing: 'removed' }) },
    plan: 'blocked',
    says: /cluster join TOKEN.*cluster leave/s,
  },

  'the system disk was restored to before its disk was protected, and no file is newer': {
    facts: { own: own(), sources: [disk('a', ['a'], { last: LATER })] },
    choices: { isRestored: true },
    plan: 'restore-from-disks import',
  },
  'a disk that the drive no longer knows has no newer files': {
    facts: { own: own(), sources: [disk('a', ['a'])] },
    plan: '',
    says: /advice: .*dps-node disk protect \/a/,
  },
  'the host has left the drive that its disks still have': {
    facts: { own: own({ isEmpty: true }), disks: [listed('a'), listed('b')] },
    plan: 'restore-from-disks',
  },

  // ---- Only disks or a vault are left
  'nothing was given to a fresh installation': {
    facts: { isRunning: false },
    plan: 'blocked',
    says: /recover FOLDER/,
  },
  'all protected disks are left': {
    facts: {
      own: own({ isEmpty: true, peerId: 'new' }),
      sources: [disk('a', ['a', 'b']), disk('b', ['a', 'b'])],
    },
    plan: 'restore-from-disks',
    says: /losses: nothing that these disks have acknowledged, unless/,
  },
  'some protected disks are left': {
    facts: { sources: [disk('a', ['a', 'b'])] },
    plan: 'restore-from-disks',
    says: /^first: mount the disk \/b.*unseen: the disk \/b on nas was not given.*revocations/s,
  },
  'a disk and an old clone of it are given': {
    facts: {
      sources: [{ ...disk('a', ['a']), location: '/clone' }, disk('a', ['a'], { last: LATER })],
    },
    plan: 'restore-from-disks restore-files import',
    says: /\/clone is a copy of the disk \/a, so it is only read/,
  },
  'a disk is mounted read-only': {
    facts: { sources: [{ ...disk('a', ['a']), isReadOnly: true }] },
    plan: 'blocked',
    says: /the disk \/a is read-only/,
  },
  'the disks belong to two drives': {
    facts: { sources: [disk('a', ['a']), disk('x', ['x'], { lineage: ['other'] })] },
    plan: 'choice',
    says: /belong to different drives/,
  },
  'an unprotected disk has moved, and another is missing': {
    facts: {
      own: own(),
      absentDisks: ['a', 'b'].map((id) => ({ id, path: `/${id}` })),
      sources: [{ location: '/x', kind: 'disk', diskId: 'a' }],
    },
    plan: 'attach-disks',
    says: /^first: mount the disk holding \/b,/,
  },
  'only a data directory is left': {
    facts: { sources: [dataDir()] },
    plan: 'import',
    says: /^first: if \/old is intact, run the node on it/,
  },
  'only a vault is left': {
    facts: { sources: [vault()] },
    plan: 'rebuild-from-vault take-over-vault',
    says: /--rehearse/,
  },
  'the vault is larger than the new machine': {
    facts: { sources: [{ ...vault(), downloadBytes: 2048 }], freeBytes: 1024 },
    plan: 'blocked',
    says: /won't fit.*disk add DIR.*--allow-partial/s,
  },
  'it is rebuilt anyway': {
    facts: { sources: [{ ...vault(), downloadBytes: 2048 }], freeBytes: 1024 },
    choices: { allowsPartial: true },
    plan: 'rebuild-from-vault take-over-vault',
  },
  'a spare has taken over from these disks': {
    facts: { sources: [withSpare({ kind: 'successor', hasLeader: true })] },
    plan: 'blocked',
    says: /advice: desktop has taken over.*cluster join TOKEN.*recover \/a/s,
  },
  'their spare does not respond': {
    facts: { sources: [withSpare(SILENT)] },
    plan: 'restore-from-disks',
    says: /unseen: desktop does not respond/,
  },
  'a vault that is only older is not offered beside two diverged disks': {
    facts: {
      sources: [
        vault({ '/a': NONE, '/b': NONE }),
        disk('a', ['a', 'b'], { newerThan: { '/b': SOME, '/usb': SOME } }),
        disk('b', ['a', 'b'], { newerThan: { '/a': SOME, '/usb': SOME } }),
      ],
    },
    plan: 'choice',
    says: /options: \/a \/b$/,
  },
  'a rebuild is rehearsed': {
    facts: { sources: [vault()] },
    choices: { isRehearsal: true },
    plan: 'rebuild-from-vault',
  },
  'a rebuild was interrupted': {
    facts: {
      own: own({ lineage: ['c1', 'c2'], readOnlyVault: 'usb' }),
      sources: [vault({ here: NONE })],
    },
    plan: 'take-over-vault',
  },
  'the disks have everything that the vault has': {
    facts: { sources: [vault({ '/a': NONE }), disk('a', ['a'])] },
    plan: 'restore-from-disks restore-files import',
  },
  'the vault is newer than the disks, whatever their clocks say': {
    facts: { sources: [vault({ '/a': SOME }), disk('a', ['a'], { changedAtMs: 9e12 })] },
    plan: 'rebuild-from-vault take-over-vault restore-files import',
  },
  'two disks have diverged': {
    facts: {
      sources: [
        disk('a', ['a', 'b'], { newerThan: { '/b': SOME } }),
        disk('b', ['a', 'b'], { newerThan: { '/a': SOME } }),
      ],
    },
    plan: 'choice',
  },

  // ---- Members were restored from backups
  'one member was restored, and catches up': {
    facts: {
      own: own({
        others: [machine('pi', { ...ONLINE, last: LATER, isLeader: true }), machine('x', ONLINE)],
      }),
    },
    plan: '',
  },
  'a member has stopped participating': {
    facts: { own: own({ standing: 'diverged', others: [machine('pi', ONLINE)] }) },
    plan: 'choice',
  },
  'it gives up its history': {
    facts: { own: own({ standing: 'diverged', others: [machine('pi', ONLINE)] }) },
    choices: { continueFrom: 'elsewhere' },
    plan: 'rejoin import',
  },
  'it keeps its history, as one of two conflicting members can': {
    facts: { own: own({ standing: 'conflicting', others: [machine('pi', ONLINE)] }) },
    choices: { continueFrom: 'here' },
    plan: 'take-over',
  },
  'the majority sees a diverged member': {
    facts: { own: own({ others: [machine('pi', ONLINE), machine('x', { kind: 'diverged' })] }) },
    plan: '',
    says: /advice: x has changes that the drive is missing; on x, run: dps-node recover/,
  },
  'a restored member does not know this one': {
    facts: { own: own({ others: [machine('pi', { kind: 'stranger' })] }) },
    plan: 'blocked',
    says: /advice: pi is running, but does not know this machine/,
  },
  'files became cold or were backed up after the image was made': {
    facts: { own: own(), sources: [vault({ here: SOME })] },
    choices: { isRestored: true },
    plan: 'mark-restored import',
  },
  'clients must hear of a restore': {
    facts: { own: own(), isRunning: false },
    choices: { isRestored: true },
    plan: 'mark-restored',
    says: /losses: .*removed since the backup will work again/,
  },

  'the backup is older than the first file': {
    facts: { own: own({ isEmpty: true }) },
    choices: { isRestored: true },
    plan: 'mark-restored',
  },

  // ---- A machine and its disks
  'the second of two disks is not mounted, and no promise is made': {
    facts: {
      own: own({ others: [diskMember('a'), machine('desktop', SILENT, true)] }),
      disks: [listed('a', MISSING)],
    },
    plan: 'take-over',
    says: /^first: mount the disk(?!.*desktop will no longer).*If this machine was restored/s,
  },
  'it is mounted somewhere else': {
    facts: {
      own: own({ others: [diskMember('a')] }),
      disks: [listed('a', MISSING)],
      sources: [{ ...disk('a', ['a']), location: '/media/a' }],
    },
    plan: 'attach-disks',
  },
  'the system image is older than a recovery': {
    facts: {
      own: own({
        standing: 'superseded',
        others: [diskMember('a', { kind: 'successor', hasLeader: false })],
      }),
      disks: [listed('a')],
    },
    plan: 'restore-from-disks import',
  },
  'the system image is older than the disks': {
    facts: { own: own(), sources: [disk('a', ['a'], { last: LATER, newerThan: { here: SOME } })] },
    plan: 'restore-from-disks import',
  },
  'it has been used since': {
    facts: {
      own: own({ newerThan: { '/a': SOME } }),
      sources: [disk('a', ['a'], { newerThan: { here: SOME } })],
    },
    plan: 'choice',
  },
  'a disk has kept newer files': {
    facts: { own: own(), kept: [{ ...SOME, disk: '/a' }] },
    plan: 'import',
  },
  'they are discarded': {
    facts: { own: own(), kept: [{ ...SOME, disk: '/a' }] },
    choices: { discards: true },
    plan: 'discard',
    says: /losses: .*deleted permanently/,
  },
}

test.each(Object.entries(SITUATIONS))('%s', (_, { facts, choices, plan: expected, says = /^/ }) => {
  const all: RecoveryFacts = {
    ...{ dataDir: '/data', isRunning: true, own: undefined },
    ...{ disks: [], sources: [], kept: [], problems: [] },
    ...facts,
  }
  const plan = wordPlan(planRecovery(all, choices), all)
  const outcome = [
    ...plan.steps.map(({ type }) => type),
    ...(plan.isBlocked ? ['blocked'] : []),
    ...(plan.options.length > 0 ? ['choice'] : []),
  ]
  expect(outcome.join(' ')).toBe(expected)
  const sections = ['first', 'found', 'unseen', 'losses', 'advice', 'inspected'] as const
  const lines = [
    ...sections.flatMap((name) => plan[name].map((line) => `${name}: ${line}`)),
    `options: ${plan.options.map(({ value }) => value).join(' ')}`,
  ]
  expect(lines.join('\n')).toMatch(says)
})
