/**
 * Decodes HEIC with the C interface of libheif. Phones store a grid of small tiles. Each tile is decoded and scaled
 * by itself, so 48 megapixels need no more memory than 12. The JavaScript interface only decodes whole pictures.
 */
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { DpsError } from '../../base/index.js'
import { canvasFor, drawScaled, type Pixels, type Size } from './scale.js'
import { withMemoryLimit } from './wasm-limit.js'

const COLORSPACE_RGB = 1
const CHROMA_RGBA = 11
const CHANNEL_INTERLEAVED = 10
/** Larger than each struct that libheif fills for us. */
const STRUCT_BYTES = 256
/** The thumbnail inside a file is used if it has this share of the wanted side. Those of iPhones have 320 pixels or more. */
const EMBEDDED_SHARE_MIN = 2 / 3

interface Libheif {
  HEAPU8: Uint8Array<ArrayBuffer>
  HEAPU32: Uint32Array
  [name: `_${string}`]: (...args: number[]) => number
}

/** After an error, a decoder has not freed its memory, and must not be used again. */
export class HeicDecoder {
  readonly #lib: Libheif
  /** Addresses at which functions store their error and their result. */
  readonly #error: number
  readonly #result: number

  /** @param path of `libheif.js` */
  constructor(path: string, memoryBytes: number) {
    const wasmBinary = withMemoryLimit(readFileSync(path.replace(/js$/, 'wasm')), memoryBytes)
    this.#lib = createRequire(path)(path)({ wasmBinary })
    this.#error = this.#call('malloc', STRUCT_BYTES)
    this.#result = this.#call('malloc', STRUCT_BYTES)
  }

  /** Returns the primary picture, turned as the camera was held, within a square with this side. */
  decode(bytes: Uint8Array, side: number): Pixels {
    const file = this.#call('malloc', bytes.length)
    if (file === 0) throw new DpsError('RESOURCE_EXHAUSTED', 'the picture needs too much memory')
    this.#lib.HEAPU8.set(bytes, file)
    const context = this.#call('heif_context_alloc')
    this.#check('heif_context_read_from_memory_without_copy', context, file, bytes.length, 0)
    const primary = this.#check('heif_context_get_primary_image_handle', context, this.#result)
    const pixels = this.#embedded(primary, side) ?? this.#scaled(primary, side)
    this.#call('heif_image_handle_release', primary)
    this.#call('heif_context_free', context)
    this.#call('free', file)
    return pixels
  }

  #embedded(primary: number, side: number): Pixels | undefined {
    const count = this.#call(
      'heif_image_handle_get_list_of_thumbnail_IDs',
      primary,
      this.#result,
      1,
    )
    if (count === 0) return undefined
    let handle = 0
    try {
      handle = this.#check('heif_image_handle_get_thumbnail', primary, this.#field(0), this.#result)
      const [small, large] = [this.#sizeOf(handle), this.#sizeOf(primary)]
      // Some editors crop or turn a picture, and leave its thumbnail as it was.
      const hasSameShape = Math.abs((small.height * large.width) / large.height - small.width) < 3
      const isSharp = Math.max(small.width, small.height) >= side * EMBEDDED_SHARE_MIN
      return hasSameShape && isSharp ? this.#scaled(handle, side) : undefined
    } catch {
      // The picture itself may be intact.
      return undefined
    } finally {
      this.#call('heif_image_handle_release', handle)
    }
  }

  #scaled(handle: number, side: number): Pixels {
    const whole = this.#sizeOf(handle)
    const canvas = canvasFor(side, whole)
    const grid = this.#gridOf(handle)
    const args = [handle, this.#result, COLORSPACE_RGB, CHROMA_RGBA, 0]
    const draw = (image: number, left: number, top: number) => {
      drawScaled(canvas, whole, { ...this.#planeOf(image), left, top })
      this.#call('heif_image_release', image)
    }
    if (grid === undefined) {
      draw(this.#check('heif_decode_image', ...args), 0, 0)
      return canvas
    }
    for (let row = 0; row < grid.rows; row++) {
      for (let column = 0; column < grid.columns; column++) {
        const tile = this.#check('heif_image_handle_decode_image_tile', ...args, column, row)
        draw(tile, grid.left + column * grid.tileWidth, grid.top + row * grid.tileHeight)
      }
    }
    return canvas
  }

  /** The tiles of the turned picture. Undefined if it must be decoded as a whole: it has one tile, or is cropped. */
  #gridOf(handle: number) {
    const { width, height } = this.#sizeOf(handle)
    // The numbers are those of the fields of `struct heif_image_tiling`.
    this.#check('heif_image_handle_get_image_tiling', handle, 0, this.#result)
    if (this.#field(5) * this.#field(6) !== width * height) return undefined
    this.#check('heif_image_handle_get_image_tiling', handle, 1, this.#result)
    const [columns, rows] = [this.#field(1), this.#field(2)]
    const [tileWidth, tileHeight] = [this.#field(3), this.#field(4)]
    // The offsets tell only at which edges tiles reach over, not how far: findings/libheif-tile-offset.sh.
    const top = this.#field(7) === 0 ? 0 : height - rows * tileHeight
    const left = this.#field(8) === 0 ? 0 : width - columns * tileWidth
    return columns * rows > 1 ? { columns, rows, tileWidth, tileHeight, top, left } : undefined
  }

  #planeOf(image: number) {
    const start = this.#call(
      'heif_image_get_plane_readonly',
      image,
      CHANNEL_INTERLEAVED,
      this.#result,
    )
    return {
      rowBytes: this.#field(0),
      width: this.#call('heif_image_get_width', image, CHANNEL_INTERLEAVED),
      height: this.#call('heif_image_get_height', image, CHANNEL_INTERLEAVED),
      data: new Uint8ClampedArray(this.#lib.HEAPU8.buffer, start),
    }
  }

  #sizeOf(handle: number): Size {
    return {
      width: this.#call('heif_image_handle_get_width', handle),
      height: this.#call('heif_image_handle_get_height', handle),
    }
  }

  #call(name: string, ...args: number[]): number {
    return this.#lib[`_${name}`]!(...args)
  }

  /** Calls a function that returns a `struct heif_error`. @returns the first field of its result */
  #check(name: string, ...args: number[]): number {
    this.#call(name, this.#error, ...args)
    const code = this.#lib.HEAPU32[this.#error / 4]
    if (code !== 0) throw new DpsError('INVALID_ARGUMENT', `${name} failed with ${code}`)
    return this.#field(0)
  }

  #field(index: number): number {
    return this.#lib.HEAPU32[this.#result / 4 + index]!
  }
}
