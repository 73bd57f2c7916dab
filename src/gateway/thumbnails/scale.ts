/** Makes pictures smaller. */

export interface Size {
  readonly width: number
  readonly height: number
}

export interface Pixels extends Size {
  /** Red, green, blue and alpha, one byte each. */
  readonly data: Uint8ClampedArray<ArrayBuffer>
}

/** A part of a picture. It may reach over the edges. */
interface Tile extends Pixels {
  readonly left: number
  readonly top: number
  readonly rowBytes: number
}

/** Makes a picture fit into a square with this side. Smaller pictures keep their size. */
export function fitInto(side: number, picture: Pixels): Pixels {
  const { data, width, height } = picture
  const canvas = canvasFor(side, picture)
  drawScaled(canvas, picture, { data, width, height, left: 0, top: 0, rowBytes: width * 4 })
  return canvas
}

/** An empty picture of the size that {@link fitInto} returns. */
export function canvasFor(side: number, whole: Size): Pixels {
  const scale = Math.max(1, whole.width / side, whole.height / side)
  const width = Math.max(1, Math.round(whole.width / scale))
  const height = Math.max(1, Math.round(whole.height / scale))
  return { data: new Uint8ClampedArray(width * height * 4), width, height }
}

/** Along one axis: each new pixel that begins in a tile, with the pixels of the tile that it replaces. */
function spansOf(small: number, large: number, tileStart: number, tileLength: number) {
  const edge = (index: number) => Math.floor((index * large) / small) - tileStart
  const spans: { index: number; from: number; to: number }[] = []
  let index = Math.max(0, Math.ceil((tileStart * small) / large))
  for (; index < small && edge(index) < tileLength; index++) {
    spans.push({ index, from: edge(index), to: Math.min(tileLength, edge(index + 1)) })
  }
  return spans
}

/** Draws a tile of a picture. Each new pixel is the average of the pixels that it replaces, on a white background. */
export function drawScaled(canvas: Pixels, whole: Size, tile: Tile): void {
  const { data, rowBytes } = tile
  const result = canvas.data
  const rows = spansOf(canvas.height, whole.height, tile.top, tile.height)
  const columns = spansOf(canvas.width, whole.width, tile.left, tile.width)
  for (const { index: y, from: top, to: bottom } of rows) {
    for (const { index: x, from: left, to: right } of columns) {
      let red = 0
      let green = 0
      let blue = 0
      let alphas = 0
      for (let row = top; row < bottom; row++) {
        for (let at = row * rowBytes + left * 4; at < row * rowBytes + right * 4; at += 4) {
          const alpha = data[at + 3]!
          red += data[at]! * alpha
          green += data[at + 1]! * alpha
          blue += data[at + 2]! * alpha
          alphas += alpha
        }
      }
      const count = (bottom - top) * (right - left)
      const white = 255 * (255 * count - alphas)
      const target = (y * canvas.width + x) * 4
      result[target] = (red + white) / (255 * count)
      result[target + 1] = (green + white) / (255 * count)
      result[target + 2] = (blue + white) / (255 * count)
      result[target + 3] = 255
    }
  }
}
