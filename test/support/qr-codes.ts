/** Reads the QR codes that commands print, as a scanner would from a terminal. */
import { stripVTControlCharacters } from 'node:util'
import { decodeQR } from 'qr/decode.js'

const SCALE = 4

/**
 * Returns the text of the code on the screen. Like many scanners, it accepts only dark modules on a
 * light background.
 */
export function scanScreen(screen: string, background: 'dark' | 'light'): string {
  const lines = screen.split(/\r?\n/).filter((line) => {
    const text = stripVTControlCharacters(line)
    return text !== '' && /^[ ▄▀█]+$/.test(text)
  })
  // A character is two modules, one above the other.
  const rows = lines.flatMap((line) => {
    const isInkDark = line.includes('[38;5;16m\x1b[48;5;231m') || background === 'light'
    const cells = [...stripVTControlCharacters(line).padEnd(100)]
    return ['█▀', '█▄'].map((inked) => cells.map((cell) => inked.includes(cell) === isInkDark))
  })
  // The top edge of a finder pattern, with the quiet zone before it.
  const left = rows[2]!.map(Number).join('').indexOf('0011111110')
  const size = rows.length * SCALE
  const data = Uint8Array.from({ length: size * size * 3 }, (_, at) => {
    const [x, y] = [(at / 3) % size, at / 3 / size].map((px) => Math.floor(px / SCALE))
    return (rows[y!]![left + x!] ?? true) ? 0 : 255
  })
  return decodeQR({ width: size, height: size, data })
}

/** Returns the lines that remain visible on a terminal of 80x24, whose last row has the cursor. */
export function visibleLines(output: string): string[] {
  const rowsOf = (line: string) => Math.ceil(stripVTControlCharacters(line).length / 80) || 1
  const lines = output.split(/\r?\n/)
  while (lines.reduce((rows, line) => rows + rowsOf(line), 0) > 24) lines.shift()
  return lines
}
