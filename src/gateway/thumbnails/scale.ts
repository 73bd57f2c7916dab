/** Makes pictures smaller. */

export interface Pixels {
  /** Red, green, blue and alpha, one byte each. */
  readonly data: Uint8ClampedArray<ArrayBuffer>
  readonly width: number
  readonly height: number
}

/**
 * Makes a picture fit into a square with this side. Each new pixel is the average of the pixels that it
 * replaces, on a white background. Smaller pictures keep their size.
 */
export function fitInto(side: number, { data, width, height }: Pixels): Pixels {
  const scale = Math.max(1, width / side, height / side)
  const small = {
    width: Math.max(1, Math.round(width / scale)),
    height: Math.max(1, Math.round(height / scale)),
  }
  const result = new Uint8ClampedArray(small.width * small.height * 4)
  for (let y = 0; y < small.height; y++) {
    const top = Math.floor((y * height) / small.height)
    const bottom = Math.max(top + 1, Math.floor(((y + 1) * height) / small.height))
    for (let x = 0; x < small.width; x++) {
      const left = Math.floor((x * width) / small.width)
      const right = Math.max(left + 1, Math.floor(((x + 1) * width) / small.width))
      let red = 0
      let green = 0
      let blue = 0
      let alphas = 0
      for (let row = top; row < bottom; row++) {
        for (let at = (row * width + left) * 4; at < (row * width + right) * 4; at += 4) {
          const alpha = data[at + 3]!
          red += data[at]! * alpha
          green += data[at + 1]! * alpha
          blue += data[at + 2]! * alpha
          alphas += alpha
        }
      }
      const count = (bottom - top) * (right - left)
      const white = 255 * (255 * count - alphas)
      const target = (y * small.width + x) * 4
      result[target] = (red + white) / (255 * count)
      result[target + 1] = (green + white) / (255 * count)
      result[target + 2] = (blue + white) / (255 * count)
      result[target + 3] = 255
    }
  }
  return { data: result, ...small }
}
