/**
 * Draws the picture of docs/performance.md from the lines that `npm run bench` has printed:
 *
 *     node bench/plot.mjs < bench/results.jsonl > docs/images/performance.svg
 */
import { readFileSync } from 'node:fs'

/** By the peer, as the lines name it: a title, and the labels of its measures. */
const GROUPS = {
  seaweedfs: {
    title: 'S3, compared with SeaweedFS',
    labels: {
      'rivals-put-4k-1': 'PUT 4 KiB, one client',
      'rivals-put-4k-64': 'PUT 4 KiB, 64 clients',
      'rivals-put-1m-16': 'PUT 1 MiB, 16 clients',
      'rivals-get-4k-1': 'GET 4 KiB, one client',
      'rivals-get-4k-64': 'GET 4 KiB, 64 clients',
      'rivals-get-1m-16': 'GET 1 MiB, 16 clients',
    },
  },
  Syncthing: {
    title: 'Sync, compared with Syncthing',
    labels: {
      'sync-large-files': 'first sync of large files',
      'sync-edit': 'a saved edit arrives',
    },
  },
  restic: {
    title: 'Backup, compared with restic',
    labels: { 'vault-first-backup': 'first backup', 'vault-restore': 'restore' },
  },
}
const [WIDTH, MIDDLE, ROW] = [760, 440, 24]
/** The scale is logarithmic: pixels for a factor of two. */
const DOUBLING = 48

const lines = readFileSync(0, 'utf8')
  .trim()
  .split('\n')
  .map((line) => JSON.parse(line))

function bar(label, { unit, ratio }) {
  const speed = unit.endsWith('/s') ? ratio : 1 / ratio
  const end = Math.round(MIDDLE + DOUBLING * Math.log2(speed))
  // A figure never looks better than it was.
  const [text, color, place] =
    speed >= 1
      ? [speed < 1.1 ? 'equal' : `${Math.floor(10 * speed) / 10} × faster`, '#0072b2', 'dx="6"']
      : [`${Math.ceil(10 / speed) / 10} × slower`, '#d55e00', 'dx="-6" text-anchor="end"']
  return `<text x="28">${label}</text><path d="M${MIDDLE} -4H${end}" stroke="${color}" stroke-width="14"/><text x="${end}" ${place}>${text}</text>`
}

const rows = Object.entries(GROUPS).flatMap(([peer, { title, labels }]) => [
  `<text x="16" font-weight="bold">${title}</text>`,
  ...lines
    .filter(({ bench, against }) => against === peer && bench in labels)
    .map((line) => bar(labels[line.bench], line)),
])
const height = (rows.length + 2) * ROW

console.log(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" font-family="sans-serif" font-size="13">
<title>The speed of dps-node beside other programs</title>
<rect width="100%" height="100%" fill="#fff"/>
<text x="${MIDDLE}" y="${ROW}" text-anchor="middle" fill="#555">equal speed</text>
${rows.map((row, at) => `<g transform="translate(0 ${(at + 2) * ROW})">${row}</g>`).join('\n')}
<path d="M${MIDDLE} ${ROW + 8}V${height - 12}" stroke="#555"/>
</svg>`)
