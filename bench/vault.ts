/**
 * Backup and restore beside the baseline, and restic with its defaults, in turns: the same
 * files, and the same MinIO on loopback. Our files are in one node before the clock starts, so it
 * has already chunked and hashed them.
 *
 * `BENCH_ROUNDS` sets the rounds (3), `BENCH_VAULT=mixed,incremental` selects the measures, and
 * `BENCH_SCALE=0.1` takes a tenth of the files. conda-forge has the programs: `micromamba create -p
 * DIR -c conda-forge minio-server restic`.
 */
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import type { S3Access } from '../test/support/s3-client.js'
import { BASELINE, buildBaseline } from './builds.js'
import { Figures, OWN, reportComparison, SAME_COST, type Targets } from './comparison.js'
import {
  BIN,
  commandOf,
  execute,
  MIB,
  note,
  peakRssAnon,
  ROOT,
  rssAnon,
  seconds,
  startNode,
  sum,
  tempPath,
} from './harness.js'
import { LightClient } from './s3-client.js'
import { loginOf, minio, singleMinio, using, versionOf } from './s3-servers.js'

const ROUNDS = Number(process.env.BENCH_ROUNDS ?? 3)
const SCALE = Number(process.env.BENCH_SCALE ?? 1)
const FILES_IN_FOLDER = 100
const CHANGED_FILES = 100
const INCREMENTS = 3

const PEER = 'restic'

const TARGETS = {
  'first-backup': { unit: 's', aim: '<= 1.5' },
  restore: { unit: 's', must: SAME_COST, aim: '<= 1' },
  size: { unit: 'MB', aim: '<= 1.2' },
  incremental: { unit: 's', aim: '<= 0.3' },
} satisfies Record<string, Targets>

type Figure = keyof typeof TARGETS
type RecordFigure = (figure: Figure, value: number) => void

/** Makes backups of one folder. */
interface BackupProgram {
  /** Also the prefix of its objects in the bucket. */
  name: string
  /** Brings these files, all or the changed ones, to where the program reads them. Not measured. */
  load(folder: string): Promise<unknown>
  /** Includes the creation of the repository. */
  firstBackup(): Promise<unknown>
  backup(): Promise<unknown>
  /** Uses no cache, like a new machine. Resolves to the restored folder. */
  restore(target: string): Promise<string>
  destroy(): Promise<void>
}

interface Workload {
  write(folder: string): void
  measure(
    program: BackupProgram,
    folder: string,
    record: RecordFigure,
    access: S3Access,
  ): Promise<void>
}

const WORKLOADS: Record<string, Workload> = {
  /** 2 GiB: 1,000 MiB of videos, 720 of photos, 250 of texts, and 78 in small files. */
  mixed: {
    write(folder) {
      const text = textSource()
      writeFiles(`${folder}/videos`, 10, 100 * MIB, randomBytes)
      writeFiles(`${folder}/photos`, 240, 3 * MIB, randomBytes)
      writeFiles(`${folder}/texts`, 250, MIB, text)
      writeFiles(`${folder}/notes`, 4000, 16 * 1024, text)
      writeFiles(`${folder}/icons`, 2000, 8 * 1024, randomBytes)
    },
    async measure(program, folder, record, access) {
      record('first-backup', await seconds(() => program.firstBackup()))
      record('size', (await storedBytes(access, program.name)) / 1e6)
      record('restore', await verifiedRestore(program, folder))
    },
  },

  /** The changed files are spread evenly, so each is in another folder. */
  incremental: {
    write: (folder) => writeFiles(folder, 100_000, 1024, textSource()),
    async measure(program, folder, record) {
      note(`  backup of all files: ${(await seconds(() => program.firstBackup())).toFixed(1)} s`)
      const step = Math.floor((100_000 * SCALE) / CHANGED_FILES)
      for (let increment = 0; increment < INCREMENTS; increment++) {
        // A put of the whole folder would give the unchanged files new versions too.
        const changes = tempPath('changes')
        for (let at = increment; at < CHANGED_FILES * step; at += step) {
          fs.appendFileSync(fileAt(folder, at), randomBytes(50).toString('hex'))
          fs.cpSync(fileAt(folder, at), fileAt(changes, at))
        }
        await program.load(changes)
        record('incremental', await seconds(() => program.backup()))
      }
      note(`  restore of all files: ${(await verifiedRestore(program, folder)).toFixed(1)} s`)
    },
  },
}

export async function run(): Promise<void> {
  const versions = [versionOf('restic', 'version', /\d+\.\d+\.\d+/), minio.version()]
  if (versions.includes(undefined)) return note('skipped, because restic or minio is not installed')
  note(`restic ${versions[0]}, MinIO ${versions[1]}`)
  const earlier = buildBaseline()
  const programs = [
    ownProgram.bind(null, OWN, BIN),
    ...(earlier === undefined ? [] : [ownProgram.bind(null, BASELINE, earlier)]),
    resticProgram,
  ]
  for (const name of process.env.BENCH_VAULT?.split(',') ?? Object.keys(WORKLOADS)) {
    const folder = tempPath(name)
    WORKLOADS[name]!.write(folder)
    const figures = new Figures<Figure>()
    for (let round = 1; round <= ROUNDS; round++) {
      await using(singleMinio(), async ({ access }) => {
        for (const create of programs) {
          const program = await create(access, folder)
          note(`${name}, round ${round}: ${program.name}`)
          const record: RecordFigure = (figure, value) => {
            note(`  ${figure}: ${value.toFixed(2)} ${TARGETS[figure].unit}`)
            figures.add(figure, program.name, value)
          }
          await program.load(folder)
          await WORKLOADS[name]!.measure(program, folder, record, access)
          await program.destroy()
        }
      })
    }
    for (const [figure, rounds] of figures)
      reportComparison(`vault-${figure}`, rounds, { ...TARGETS[figure], peer: PEER })
  }
  process.exit(0)
}

async function ownProgram(name: string, bin: string, access: S3Access): Promise<BackupProgram> {
  const node = await startNode({ bin })
  const env = { ...loginOf(access), DPS_PATH: node.dataDir }
  const dps = (args: string[], input = '') => execute(...commandOf(bin, args), env, input)
  const location = [`s3://bench/${name}`, '--endpoint', access.endpoint]
  let words = ''
  return {
    name,
    load: (folder) => dps(['put', '-r', folder, '/files']),
    async firstBackup() {
      const before = rssAnon(node.pid)
      const [peak] = await peakRssAnon([node.pid], async () => {
        words = await dps(['vault', 'add', 'bench', ...location])
        await dps(['vault', 'run'])
      })
      note(
        `  the node's memory: ${Math.ceil(before / 1e6)} MB, then at most ${Math.ceil(peak! / 1e6)} MB`,
      )
    },
    backup: () => dps(['vault', 'run']),
    async restore(target) {
      await dps(['vault', 'restore', ...location, '--to', target], words)
      return path.join(target, 'files')
    },
    destroy: () => node.destroy(),
  }
}

async function resticProgram(access: S3Access, folder: string): Promise<BackupProgram> {
  const env = {
    ...loginOf(access),
    RESTIC_REPOSITORY: `s3:${access.endpoint}/bench/restic`,
    RESTIC_PASSWORD: 'bench',
    RESTIC_CACHE_DIR: tempPath('cache'),
  }
  const restic = (...args: string[]) => execute('restic', args, env)
  const backup = () => restic('backup', folder)
  return {
    name: PEER,
    // Reads the files into the page cache, where those of the node are too.
    load: (files) => execute('sh', ['-c', 'find "$0" -type f -exec cat {} + > /dev/null', files]),
    firstBackup: () => restic('init').then(backup),
    backup,
    async restore(target) {
      await restic('restore', 'latest', '--target', target, '--cache-dir', tempPath('cache'))
      return path.join(target, folder)
    },
    destroy: async () => {},
  }
}

/**
 * Seconds of the restore alone. The files stay: ext4 creates files slowly after many were deleted.
 */
async function verifiedRestore(program: BackupProgram, folder: string): Promise<number> {
  let restored = ''
  const duration = await seconds(async () => {
    restored = await program.restore(tempPath('restored'))
  })
  await execute('diff', ['-rq', folder, restored])
  return duration
}

async function storedBytes(access: S3Access, prefix: string): Promise<number> {
  const s3 = new LightClient(access)
  const { text } = await s3.send('GET', `/bench?list-type=2&prefix=${prefix}`)
  s3.close()
  if (text.includes('<IsTruncated>true')) throw new Error('too many objects for one listing')
  return sum([...text.matchAll(/<Size>(\d+)/g)].map(([, size]) => Number(size)))
}

function fileAt(root: string, at: number): string {
  return path.join(root, `folder-${Math.floor(at / FILES_IN_FOLDER)}`, `file-${at}`)
}

/** The sizes are spread evenly from half of the mean to one and a half. */
function writeFiles(
  root: string,
  fullCount: number,
  meanBytes: number,
  content: (sizeBytes: number) => Buffer,
): void {
  const count = Math.ceil(fullCount * SCALE)
  for (let at = 0; at < count; at++) {
    const file = fileAt(root, at)
    if (at % FILES_IN_FOLDER === 0) fs.mkdirSync(path.dirname(file), { recursive: true })
    fs.writeFileSync(file, content(Math.round(meanBytes * (0.5 + (at + 0.5) / count))))
  }
}

/** Random phrases of our documentation: they compress like prose, and no two chunks are equal. */
function textSource(): (sizeBytes: number) => Buffer {
  const phraseBytes = 40
  const docs = path.join(ROOT, 'docs')
  const pages = fs
    .readdirSync(docs, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
  const prose = Buffer.concat(pages.map((name) => fs.readFileSync(path.join(docs, name))))
  return (sizeBytes) => {
    const text = Buffer.alloc(sizeBytes)
    for (let at = 0; at < sizeBytes; at += phraseBytes) {
      const start = Math.floor(Math.random() * (prose.length - phraseBytes))
      prose.copy(text, at, start, start + phraseBytes)
    }
    return text
  }
}
