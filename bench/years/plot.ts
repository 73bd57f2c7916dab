/** Draws the record of the days as an SVG picture with six charts. */
import { BLOCKS, bytesOf, type Day, type Figure, filesIn } from './verdict.js'

interface Chart {
  title: string
  /** The figures are divided by this. */
  unit: number
  lines: Record<string, Figure>
}

/** They grow until they are full, which takes longer than the run. */
const isRing = (table: string) => table === 'state J/' || table === 'state X/'

const CHARTS: Chart[] = [
  {
    title: 'Disk of a node, MB',
    unit: 1e6,
    lines: {
      chunks: filesIn('chunks'),
      'databases and logs': filesIn('databases', 'LOG', 'MANIFEST', 'audit', 'other'),
    },
  },
  {
    title: 'State, kB',
    unit: 1e3,
    lines: {
      rest: bytesOf((table) => table.startsWith('state') && table !== BLOCKS && !isRing(table)),
      'signed blocks': bytesOf((table) => table === BLOCKS),
      'audit log, ledger': bytesOf(isRing),
    },
  },
  {
    title: 'Elsewhere, MB',
    unit: 1e6,
    lines: { vault: filesIn('vault'), 'a computer’s trash': filesIn('computer') },
  },
  {
    title: 'Memory of all together, MB',
    unit: 1e6,
    lines: { heap: (day) => day.heapBytes, resident: (day) => day.residentBytes },
  },
  { title: 'CPU time of a day, seconds', unit: 1e3, lines: { '': (day) => day.cpuMs } },
  { title: 'Rows read in a day, thousands', unit: 1e3, lines: { '': (day) => day.rowsRead } },
]
const COLORS = ['#0072b2', '#d55e00', '#009e73']
const COLUMNS = 3
const [WIDTH, HEIGHT] = [320, 220]
const [LEFT, RIGHT, TOP, BOTTOM] = [44, 300, 50, 190]
/** In a longer run, a point is the mean of several days. */
const POINTS_MAX = 200

export function plot(days: readonly Day[]): string {
  const charts = CHARTS.map((chart, at) => {
    const place = `${(at % COLUMNS) * WIDTH} ${Math.floor(at / COLUMNS) * HEIGHT}`
    return `<g transform="translate(${place})">\n${draw(chart, days).join('\n')}\n</g>`
  })
  const size = `${COLUMNS * WIDTH} ${Math.ceil(CHARTS.length / COLUMNS) * HEIGHT}`
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${size}" font-family="sans-serif" font-size="11">
<title>Disk, state, vault, memory and the cost of a day, over ${days.length} days</title>
<rect width="100%" height="100%" fill="#fff"/>
${charts.join('\n')}
</svg>
`
}

function draw({ title, unit, lines }: Chart, days: readonly Day[]): string[] {
  const step = Math.ceil(days.length / POINTS_MAX)
  const groups = Array.from({ length: Math.ceil(days.length / step) }, (_, at) =>
    days.slice(at * step, (at + 1) * step),
  )
  const mean = (group: Day[], figure: Figure) =>
    group.reduce((sum, day) => sum + figure(day), 0) / group.length
  const series = Object.values(lines).map((figure) =>
    groups.map((group) => mean(group, figure) / unit),
  )
  const top = roundedUp(Math.max(...series.flat()))
  const x = (day: number) => (LEFT + ((RIGHT - LEFT) * day) / days.length).toFixed(1)
  const y = (value: number) => (BOTTOM - ((BOTTOM - TOP) * value) / top).toFixed(1)
  const legend = Object.keys(lines).map(
    (name, at) => `<tspan fill="${COLORS[at]}" dx="${at && 12}">${name}</tspan>`,
  )
  return [
    `<text x="${LEFT}" y="22" font-size="13" font-weight="bold">${title}</text>`,
    `<text x="${LEFT}" y="38">${legend.join('')}</text>`,
    ...[0, top / 2, top].flatMap((value) => [
      `<path d="M${LEFT} ${y(value)}H${RIGHT}" stroke="#ddd"/>`,
      `<text x="${LEFT - 5}" y="${y(value)}" dy="4" text-anchor="end">${value}</text>`,
    ]),
    ...[0, 1, 2, 3].map((third) => {
      const day = Math.round((third * days.length) / 3)
      return `<text x="${x(day)}" y="${BOTTOM + 15}" text-anchor="middle">${day || 'day 0'}</text>`
    }),
    ...series.map((values, at) => {
      const points = values.map((value, group) => `${x(groups[group]!.at(-1)!.day)},${y(value)}`)
      return `<polyline fill="none" stroke="${COLORS[at]}" stroke-width="1.5" points="${points.join(' ')}"/>`
    }),
  ]
}

function roundedUp(value: number): number {
  const power = 10 ** Math.floor(Math.log10(value))
  return Number(([2, 4, 6, 10].find((factor) => factor * power >= value)! * power).toPrecision(1))
}
