/** QR code rendering, loaded on demand. */
import { encodeQR } from 'qr'

/** Width, in modules, of the quiet zone that scanners need around the code. */
const BORDER = 4

/** Draws `text` as a QR code in SVG. */
export default function QrCode({ text }: { text: string }) {
  const rows = encodeQR(text, 'raw', { ecc: 'low', border: BORDER })
  const size = rows.length
  const dark = rows.flatMap((row, y) =>
    row.map((isDark, x) => (isDark ? `M${x} ${y}h1v1h-1z` : '')),
  )
  return (
    <svg
      viewBox={`0 0 ${size} ${size}`}
      role="img"
      aria-label="QR code"
      shapeRendering="crispEdges"
    >
      <path d={dark.join('')} />
    </svg>
  )
}
