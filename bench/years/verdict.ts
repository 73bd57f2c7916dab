/** Decides from the record of the days whether each figure has levelled off. */
import type { TableSize } from './meter.js'

/**
 * Sizes are those of the first node and the first computer. Memory and costs are those of the whole
 * process.
 */
export interface Day {
  day: number
  /** Of the synced folder, and when it got these files. */
  digest: string
  changedMs: number
  cpuMs: number
  /** From all LevelDB databases. */
  rowsRead: number
  /** By the name of the worker. They help to find out why a cost has changed. */
  steps: Record<string, number>
  /** Bytes by group. */
  files: Record<string, number>
  tables: Record<string, TableSize>
  /** After a garbage collection, with the buffers. */
  heapBytes: number
  residentBytes: number
  certificate: { serial: string; isValid: boolean }
}

export interface Check {
  what: string
  isOk: boolean
  text: string
}

export type Figure = (day: Day) => number

const KIB = 2 ** 10
const MIB = 2 ** 20
/**
 * The last quarter may exceed the one before by this factor. What grows evenly from nothing exceeds
 * it by a third.
 */
const GROWTH_MAX = 1.1
/** CPU time also depends on what else the machine does. */
const CPU_GROWTH_MAX = 1.25
export const BLOCKS = 'state b/'

export const filesIn =
  (...groups: string[]): Figure =>
  ({ files }) =>
    groups.reduce((sum, group) => sum + (files[group] ?? 0), 0)

export const bytesOf =
  (isWanted: (table: string) => boolean): Figure =>
  ({ tables }) =>
    Object.entries(tables).reduce((sum, [name, { bytes }]) => sum + (isWanted(name) ? bytes : 0), 0)

const rowsOf =
  (table: string): Figure =>
  ({ tables }) =>
    tables[table]?.rows ?? 0

const bytesIn = (table: string) => bytesOf((each) => each === table)
const raftLogBytes = bytesIn('raft/log')

/** These fill so slowly that they may not reach their limits during the run. */
const LIMITS: [table: string, what: string, Figure, limit: number][] = [
  // Twice the size at which `main.mjs` has it compacted.
  ['raft/log', 'bytes of the Raft log', raftLogBytes, 256 * KIB],
  ['state X/', 'pages of changes of the ledger', rowsOf('state X/'), 2_048 + 1],
  // The fast clock lets a node take only a few samples a day.
  ['meta monitor', 'bytes of the samples', bytesIn('meta monitor'), 256 * KIB],
  ['state J/', 'entries of the audit log', rowsOf('state J/'), 51_000],
  // Each day of the run has two or three.
  ['state E/', 'epochs', rowsOf('state E/'), 3 * 400],
  ['', 'bytes of the local audit log', filesIn('audit'), 88 * MIB],
  // LevelDB drops old values only when a write buffer is full.
  ['', 'bytes of the files of the databases', filesIn('databases', 'LOG', 'MANIFEST'), 96 * MIB],
]

/** Unused pages of the history are deleted when there are a thousand. */
const SLACKS: Record<string, TableSize> = {
  'raft/pages': { rows: 1000, bytes: 1000 * KIB },
  'raft/pages/index': { rows: 1000, bytes: 16 * KIB },
}
const SLACK: TableSize = { rows: 10, bytes: KIB }

export function checksOf(days: readonly Day[]): Check[] {
  const quarter = Math.ceil(days.length / 4)
  const windows = [days.slice(-2 * quarter, -quarter), days.slice(-quarter)]
  const highest = (figure: Figure) => windows.map((each) => Math.max(...each.map(figure)))
  const median = (figure: Figure) =>
    windows.map((each) => each.map(figure).sort((a, b) => a - b)[each.length >> 1]!)
  const level = (
    what: string,
    [before, last]: number[],
    { slack = 0, factor = GROWTH_MAX } = {},
  ) => ({
    what: `${what} level off`,
    isOk: last! <= factor * before! + slack,
    text: `${grouped(before!)} in the third quarter, ${grouped(last!)} in the fourth`,
  })
  const tables = [...new Set(days.flatMap(({ tables }) => Object.keys(tables)))].filter(
    (table) => table !== BLOCKS && !LIMITS.some(([limited]) => limited === table),
  )
  const growing = tables
    .flatMap((table) => {
      const { rows, bytes } = SLACKS[table] ?? SLACK
      return [
        level(`rows of ${table}`, median(rowsOf(table)), { slack: rows }),
        level(`bytes of ${table}`, median(bytesIn(table)), { slack: bytes }),
      ]
    })
    .filter(({ isOk }) => !isOk)
  const logRows = days.map(rowsOf('raft/log'))
  const compactions = logRows.filter((rows, at) => rows < (logRows[at - 1] ?? 0)).length
  return [
    level('bytes of the chunks', highest(filesIn('chunks'))),
    level('bytes of the vault', highest(filesIn('vault'))),
    level('bytes of a computer’s trash and database', highest(filesIn('computer'))),
    level('bytes of a node’s other files', highest(filesIn('other')), { slack: KIB }),
    ...growing,
    {
      what: 'rows and bytes of the other tables level off',
      isOk: true,
      text: `${tables.length} tables were compared, without the signed blocks`,
    },
    { what: 'the Raft log was compacted', isOk: compactions > 0, text: `${compactions} times` },
    level(
      'bytes of memory',
      median(({ heapBytes }) => heapBytes),
    ),
    level(
      'rows read in a day',
      median(({ rowsRead }) => rowsRead),
    ),
    level(
      'CPU milliseconds of a day',
      median(({ cpuMs }) => cpuMs),
      { factor: CPU_GROWTH_MAX },
    ),
    ...LIMITS.map(([, what, figure, limit]) => {
      const most = Math.max(...days.map(figure))
      return {
        what: `${what} stay below ${grouped(limit)}`,
        isOk: most <= limit,
        text: grouped(most),
      }
    }),
    {
      what: 'a valid certificate on each day',
      isOk: days.every(({ certificate }) => certificate.isValid),
      text: `${new Set(days.map(({ certificate }) => certificate.serial)).size} from one authority`,
    },
  ]
}

function grouped(value: number): string {
  return Math.round(value).toLocaleString('en')
}
