/**
 * Draws the chart of docs/performance.md from each row of its tables that compares two times:
 *
 *     node bench/plot.mjs > docs/images/performance.svg
 */
import { readFileSync } from 'node:fs'

const [WIDTH, PEER, MIDDLE, ROW] = [900, 350, 600, 26]
/** The scale is logarithmic: pixels for a factor of two. */
const DOUBLING = 48
/**
 * Matches `| job | 3.84 s | Kubo: 5.81 s |`. Of ranges such as `3 to 4 s`, it takes our longest time
 * and the peer's shortest.
 */
const JOB = /^\| (.+) \| (?:[\d.]+ to )?([\d.]+) s \| (\w+): ([\d.]+)(?: to [\d.]+)? s \|$/gm

const page = readFileSync(new URL('../docs/performance.md', import.meta.url), 'utf8')

const rows = [...page.matchAll(JOB)].map(([, job, ours, peer, theirs]) => {
  const label = job.replaceAll('`', '')
  const speed = theirs / ours
  const end = Math.round(MIDDLE + DOUBLING * Math.log2(speed))
  // A figure never looks better than it was.
  const [text, color, place] =
    speed >= 1
      ? [speed < 1.1 ? 'equal' : `${Math.floor(10 * speed) / 10} × faster`, '#0072b2', 'dx="6"']
      : [`${Math.ceil(10 / speed) / 10} × slower`, '#d55e00', 'dx="-6" text-anchor="end"']
  return `<text x="16">${label}</text><text x="${PEER}" fill="#555">${peer}</text><path d="M${MIDDLE} -4H${end}" stroke="${color}" stroke-width="14"/><text x="${end}" ${place}>${text}</text>`
})
const height = (rows.length + 2) * ROW

console.log(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" font-family="sans-serif" font-size="13">
<title>The speed of dps-node compared with other programs</title>
<rect width="100%" height="100%" fill="#fff"/>
<g font-weight="bold" transform="translate(0 ${ROW})"><text x="16">job</text><text x="${PEER}">compared with</text><text x="${MIDDLE}" text-anchor="middle">equal speed</text></g>
${rows.map((row, at) => `<g transform="translate(0 ${(at + 2) * ROW})">${row}</g>`).join('\n')}
<path d="M${MIDDLE} ${ROW + 8}V${height - 12}" stroke="#555"/>
</svg>`)
