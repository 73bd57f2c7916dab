/**
 * Renders QR codes for the terminal. Import this file dynamically, so that other commands don't
 * load the QR library.
 */
import { encodeQR } from 'qr'

/** Width of the quiet zone, in modules. The standard's four would not fit on 24 lines. */
const BORDER = 2
/**
 * Black on white from the 256-colour palette, which themes leave alone. The basic colours come
 * first, for terminals without that palette.
 */
const BLACK_ON_WHITE = '\x1b[30;47m\x1b[38;5;16m\x1b[48;5;231m'
/** Indexed by twice the upper module plus the lower one. */
const HALF_BLOCKS = ' ▄▀█'

/**
 * Renders text as a QR code that scans on any background. Up to 78 bytes take 19 lines.
 *
 * Many scanners read only dark modules on a light background. Without colours, the code is therefore
 * drawn twice: once for a dark background, and once for a light one or paper.
 */
export function qrCode(
  text: string,
  { colors, out }: { colors: { out: boolean }; out: { columns: number } },
): string {
  const modules = encodeQR(text, 'raw', { ecc: 'low', border: BORDER })
  const onLight = draw(modules, true)
  if (colors.out) return onLight.map((line) => `${BLACK_ON_WHITE}${line}\x1b[0m`).join('\n')
  const onDark = draw(modules, false)
  const fitsBeside = 2 * modules.length - BORDER <= out.columns
  const lines = fitsBeside ? onDark.map((line, y) => line + onLight[y]) : [...onDark, ...onLight]
  return lines.map((line) => line.trimEnd()).join('\n')
}

/** Draws either the dark or the light modules with block characters, two rows per line. */
function draw(modules: readonly boolean[][], drawsDark: boolean): string[] {
  const ink = (y: number, x: number) => Number((modules[y]?.[x] ?? false) === drawsDark)
  return Array.from({ length: Math.ceil(modules.length / 2) }, (_, line) =>
    modules.map((_, x) => HALF_BLOCKS[2 * ink(2 * line, x) + ink(2 * line + 1, x)]).join(''),
  )
}
