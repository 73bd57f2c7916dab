/**
 * Runs the tests and prints the share of lines that they run, for each module of `src/`. Exits with
 * 1 if a test fails or a module is below its minimum. Arguments are passed to vitest.
 *
 * Lines count whether they ran in the process of a test, or in a program that a test has started.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const PERCENT_MIN = 90
/** Files that need more than their module: a mistake in them can destroy data. */
const FILES_MIN = new Map([['content/record.ts', 100]])
/** Started programs write their coverage here, in the format of V8. */
const PROCESSES = join(ROOT, 'coverage/processes')
/** The digits of numbers in source maps. */
const DIGITS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/'

const given = process.argv.slice(2)
const isWhole = given.length === 0
const projects = ['modules*', 'processes*'].flatMap((name) => ['--project', name])
rmSync(PROCESSES, { recursive: true, force: true })
const tests = spawnSync('npx', ['vitest', 'run', '--coverage', ...(isWhole ? projects : given)], {
  cwd: ROOT,
  stdio: 'inherit',
  env: { ...process.env, DPS_TEST_CLIENTS: 'off', DPS_TEST_COVERAGE: PROCESSES },
})

const ranElsewhere = linesOfProcesses()
const rows = new Map()
const missing = []
for (const [path, report] of Object.entries(read(join(ROOT, 'coverage/coverage-final.json')))) {
  const file = relative(join(ROOT, 'src'), path)
  const lines = new Map()
  for (const [id, { start }] of Object.entries(report.statementMap)) {
    const ran = report.s[id] > 0 || ranElsewhere.get(path)?.has(start.line)
    lines.set(start.line, lines.get(start.line) || ran)
  }
  const notRun = [...lines].filter(([, ran]) => !ran).map(([line]) => line)
  if (notRun.length > 0) missing.push({ file, notRun })
  for (const name of [file.split('/')[0], ...(FILES_MIN.has(file) ? [file] : [])]) {
    const { ran, total } = rows.get(name) ?? { ran: 0, total: 0 }
    rows.set(name, { ran: ran + lines.size - notRun.length, total: total + lines.size })
  }
}

console.log('\nFiles with the most lines that never ran:')
missing.sort((a, b) => b.notRun.length - a.notRun.length)
for (const { file, notRun } of missing.slice(0, isWhole ? 20 : 60)) {
  console.log(`${String(notRun.length).padStart(5)}  ${file}: ${spans(notRun)}`)
}
console.log()
let isEnough = true
for (const [name, { ran, total }] of [...rows].sort(([a], [b]) => (a < b ? -1 : 1))) {
  const min = FILES_MIN.get(name) ?? PERCENT_MIN
  const percent = total === 0 ? 100 : (100 * ran) / total
  const isLow = isWhole && percent < min
  if (isLow) isEnough = false
  const note = isLow ? `  below ${min} %` : ''
  console.log(`${name.padEnd(20)} ${percent.toFixed(1).padStart(5)} % of ${total} lines${note}`)
}
if (tests.status !== 0) console.log('\nSome tests failed, see above.')
process.exitCode = tests.status === 0 && isEnough ? 0 : 1

/** The lines that started programs have run, by source file. */
function linesOfProcesses() {
  const lines = new Map()
  const maps = new Map()
  const reports = existsSync(PROCESSES) ? readdirSync(PROCESSES) : []
  for (const name of reports) {
    for (const { url, functions } of read(join(PROCESSES, name)).result) {
      if (!url.startsWith('file:') || !existsSync(`${fileURLToPath(url)}.map`)) continue
      if (!maps.has(url)) maps.set(url, mappingsOf(fileURLToPath(url)))
      const counts = countsOf(functions)
      let at = 0
      for (const { offset, source, line } of maps.get(url)) {
        while (at + 1 < counts.length && counts[at + 1].offset <= offset) at++
        if (!counts[at]?.count) continue
        if (!lines.has(source)) lines.set(source, new Set())
        lines.get(source).add(line)
      }
    }
  }
  return lines
}

/** How often each part of a file ran: the count is valid from its offset up to the next one. */
function countsOf(functions) {
  const ranges = functions.flatMap((each) => each.ranges)
  ranges.sort((a, b) => a.startOffset - b.startOffset || b.endOffset - a.endOffset)
  const counts = []
  const open = []
  const closeUntil = (offset) => {
    while (open.length > 0 && open.at(-1).endOffset <= offset) {
      const { endOffset } = open.pop()
      counts.push({ offset: endOffset, count: open.at(-1)?.count ?? 0 })
    }
  }
  for (const range of ranges) {
    closeUntil(range.startOffset)
    open.push(range)
    counts.push({ offset: range.startOffset, count: range.count })
  }
  closeUntil(Number.POSITIVE_INFINITY)
  return counts
}

/**
 * Decodes a source map: which source line each offset of a built file comes from, in the order of
 * the offsets.
 */
function mappingsOf(path) {
  const { sources, mappings } = read(`${path}.map`)
  const paths = sources.map((source) => resolve(path, '..', source))
  const built = readFileSync(path, 'utf8').split('\n')
  const found = []
  let lineStart = 0
  let source = 0
  let line = 0
  mappings.split(';').forEach((segments, row) => {
    let column = 0
    for (const segment of segments === '' ? [] : segments.split(',')) {
      const [columns, sourceStep, lineStep] = numbersOf(segment)
      column += columns
      if (sourceStep === undefined) continue
      source += sourceStep
      line += lineStep
      if (!paths[source].startsWith(join(ROOT, 'src/'))) continue
      found.push({ offset: lineStart + column, source: paths[source], line: line + 1 })
    }
    lineStart += (built[row]?.length ?? 0) + 1
  })
  return found
}

/** Decodes the base64 VLQ numbers of a source map. */
function numbersOf(segment) {
  const numbers = []
  let value = 0
  let shift = 0
  for (const letter of segment) {
    const digit = DIGITS.indexOf(letter)
    value += (digit & 31) << shift
    shift += 5
    if (digit & 32) continue
    numbers.push(value & 1 ? -(value >> 1) : value >> 1)
    value = 0
    shift = 0
  }
  return numbers
}

/** 1, 2, 3, 7 → "1-3, 7" */
function spans(lines) {
  const found = []
  for (const line of lines.sort((a, b) => a - b)) {
    const last = found.at(-1)
    if (last?.to === line - 1) last.to = line
    else found.push({ from: line, to: line })
  }
  const texts = found.map(({ from, to }) => (from === to ? `${from}` : `${from}-${to}`))
  return texts.length > 12 ? `${texts.slice(0, 12).join(', ')}, …` : texts.join(', ')
}

function read(path) {
  return JSON.parse(readFileSync(path, 'utf8'))
}
