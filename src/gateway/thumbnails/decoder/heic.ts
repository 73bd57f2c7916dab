/**
 * Decodes HEIC images through libheif's C API. Phones store an image as a grid of small tiles,
 * which are decoded one at a time, so 48 megapixels need no more memory than 12. The C API is used
 * because libheif's JavaScript API only decodes whole images, and wasm-vips has no HEVC decoder.
 */
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { DpsError } from '../../../base/index.js'

const COLORSPACE_RGB = 1
const CHROMA_RGB = 10
const CHROMA_RGBA = 11
const CHANNEL_INTERLEAVED = 10
/** The code for the Display P3 colour primaries in ITU-T H.273. */
const PRIMARIES_P3 = 12
/**
 * Size, in bytes, of the buffers that receive libheif's output structs. It is larger than any of
 * those structs.
 */
const STRUCT_BYTES = 256
/**
 * Minimum size of a usable embedded thumbnail, as a fraction of the requested size. iPhones embed
 * thumbnails of at least 320 pixels.
 */
const EMBEDDED_SHARE_MIN = 2 / 3
/**
 * Height, in pixels, of the strips that an untiled image is split into, so that it is never copied
 * as a whole.
 */
const STRIP_ROWS = 512

interface Libheif {
  HEAPU8: Uint8Array<ArrayBuffer>
  HEAPU32: Uint32Array
  [name: `_${string}`]: (...args: number[]) => number
}

interface Size {
  readonly width: number
  readonly height: number
}

/** A block of RGB or RGBA pixels, with one byte for each of its `bands`. */
interface Tile extends Size {
  readonly data: Uint8Array
  readonly bands: number
  readonly rowBytes: number
}

interface Grid {
  readonly columns: number
  readonly rows: number
  readonly tileWidth: number
  readonly tileHeight: number
  /** Offset of the image within the tile grid, which may extend beyond the image's edges. */
  readonly left: number
  readonly top: number
}

/** An image split into tiles, already rotated and mirrored to match the camera's orientation. */
export interface TiledPicture extends Size, Grid {
  /** An ICC profile, or the name of a colour space. Undefined for sRGB. */
  readonly profile: Uint8Array | 'p3' | undefined
  /** The tiles in row-major order. A tile's data is only valid until the next tile is requested. */
  readonly tiles: Iterable<Tile>
}

/** Decodes HEIC files tile by tile, using an instance of libheif compiled to WebAssembly. */
export class HeicDecoder {
  readonly #lib: Libheif
  /** Addresses in WebAssembly memory where libheif functions store their error and their result. */
  readonly #error: number
  readonly #result: number

  /**
   * Loads libheif.
   * @param path the path of `libheif.js`
   */
  constructor(path: string) {
    const wasmBinary = readFileSync(path.replace(/js$/, 'wasm'))
    this.#lib = createRequire(path)(path)({ wasmBinary })
    this.#error = this.#allocate(STRUCT_BYTES)
    this.#result = this.#allocate(STRUCT_BYTES)
  }

  /**
   * Passes the primary image to `use`, or its embedded thumbnail if that is large enough for a
   * square of `side` pixels.
   *
   * @throws INVALID_ARGUMENT if the file is corrupt
   */
  decode<T>(bytes: Uint8Array, side: number, use: (picture: TiledPicture) => T): T {
    const file = this.#allocate(bytes.length)
    this.#lib.HEAPU8.set(bytes, file)
    const context = this.#call('heif_context_alloc')
    let primary = 0
    try {
      this.#check('heif_context_read_from_memory_without_copy', context, file, bytes.length, 0)
      primary = this.#check('heif_context_get_primary_image_handle', context, this.#result)
      return this.#useEmbedded(primary, side, use) ?? use(this.#pictureOf(primary))
    } finally {
      this.#call('heif_image_handle_release', primary)
      this.#call('heif_context_free', context)
      this.#call('free', file)
    }
  }

  #useEmbedded<T>(primary: number, side: number, use: (picture: TiledPicture) => T): T | undefined {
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
      // Some editors crop or rotate an image without updating its thumbnail.
      const hasSameShape = Math.abs((small.height * large.width) / large.height - small.width) < 3
      const isSharp = Math.max(small.width, small.height) >= side * EMBEDDED_SHARE_MIN
      return hasSameShape && isSharp ? use(this.#pictureOf(handle)) : undefined
    } catch {
      // The primary image may still be intact.
      return undefined
    } finally {
      this.#call('heif_image_handle_release', handle)
    }
  }

  #pictureOf(handle: number): TiledPicture {
    const size = this.#sizeOf(handle)
    const profile = this.#profileOf(handle)
    const grid = this.#gridOf(handle)
    if (grid !== undefined) return { ...size, ...grid, profile, tiles: this.#tiles(handle, grid) }
    const rows = Math.ceil(size.height / STRIP_ROWS)
    const strips = {
      columns: 1,
      rows,
      tileWidth: size.width,
      tileHeight: STRIP_ROWS,
      left: 0,
      top: 0,
    }
    return { ...size, ...strips, profile, tiles: this.#strips(handle) }
  }

  *#tiles(handle: number, { rows, columns }: Grid): Generator<Tile> {
    for (let row = 0; row < rows; row++) {
      for (let column = 0; column < columns; column++) {
        yield* this.#pixels('heif_image_handle_decode_image_tile', handle, column, row)
      }
    }
  }

  *#strips(handle: number): Generator<Tile> {
    for (const whole of this.#pixels('heif_decode_image', handle)) {
      for (let top = 0; top < whole.height; top += STRIP_ROWS) {
        const height = Math.min(STRIP_ROWS, whole.height - top)
        const data = whole.data.subarray(top * whole.rowBytes, (top + height) * whole.rowBytes)
        yield { ...whole, height, data }
      }
    }
  }

  /** Calls a decoding function, yields its pixels once, and frees them. */
  *#pixels(name: string, handle: number, ...position: number[]): Generator<Tile> {
    const hasAlpha = this.#call('heif_image_handle_has_alpha_channel', handle) !== 0
    const chroma = hasAlpha ? CHROMA_RGBA : CHROMA_RGB
    const image = this.#check(name, handle, this.#result, COLORSPACE_RGB, chroma, 0, ...position)
    try {
      const start = this.#call(
        'heif_image_get_plane_readonly',
        image,
        CHANNEL_INTERLEAVED,
        this.#result,
      )
      const rowBytes = this.#field(0)
      const width = this.#call('heif_image_get_width', image, CHANNEL_INTERLEAVED)
      const height = this.#call('heif_image_get_height', image, CHANNEL_INTERLEAVED)
      const data = this.#lib.HEAPU8.subarray(start, start + height * rowBytes)
      yield { data, width, height, rowBytes, bands: hasAlpha ? 4 : 3 }
    } finally {
      this.#call('heif_image_release', image)
    }
  }

  /**
   * Returns the tile grid of the rotated image, or undefined if the image has to be decoded as a
   * whole because it is cropped or has only one tile.
   */
  #gridOf(handle: number): Grid | undefined {
    const { width, height } = this.#sizeOf(handle)
    // The indexes refer to the fields of `struct heif_image_tiling`.
    this.#check('heif_image_handle_get_image_tiling', handle, 0, this.#result)
    if (this.#field(5) * this.#field(6) !== width * height) return undefined
    this.#check('heif_image_handle_get_image_tiling', handle, 1, this.#result)
    const [columns, rows] = [this.#field(1), this.#field(2)]
    const [tileWidth, tileHeight] = [this.#field(3), this.#field(4)]
    // The offsets only indicate which edges the tiles extend beyond, not by how much; see
    // findings/libheif-tile-offset.sh.
    const top = this.#field(7) === 0 ? 0 : rows * tileHeight - height
    const left = this.#field(8) === 0 ? 0 : columns * tileWidth - width
    return columns * rows > 1 ? { columns, rows, tileWidth, tileHeight, top, left } : undefined
  }

  #profileOf(handle: number): TiledPicture['profile'] {
    const sizeBytes = this.#call('heif_image_handle_get_raw_color_profile_size', handle)
    if (sizeBytes === 0) return this.#primariesOf(handle) === PRIMARIES_P3 ? 'p3' : undefined
    const start = this.#allocate(sizeBytes)
    try {
      this.#check('heif_image_handle_get_raw_color_profile', handle, start)
      return this.#lib.HEAPU8.slice(start, start + sizeBytes)
    } finally {
      this.#call('free', start)
    }
  }

  #primariesOf(handle: number): number | undefined {
    if (this.#call('heif_image_handle_get_color_profile_type', handle) === 0) return undefined
    const nclx = this.#check('heif_image_handle_get_nclx_color_profile', handle, this.#result)
    // The second field of `struct heif_color_profile_nclx`.
    const primaries = this.#lib.HEAPU32[nclx / 4 + 1]
    this.#call('heif_nclx_color_profile_free', nclx)
    return primaries
  }

  #allocate(sizeBytes: number): number {
    const start = this.#call('malloc', sizeBytes)
    if (start === 0)
      throw new DpsError('RESOURCE_EXHAUSTED', 'not enough memory to decode the image')
    return start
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

  /**
   * Calls a libheif function that returns a `struct heif_error`, and throws if it reports an error.
   * @returns the first field of the function's result
   */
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
