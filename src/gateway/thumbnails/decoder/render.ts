/** Renders thumbnails with libvips, which downscales an image while decoding it. */
import { DpsError } from '../../../base/index.js'
import type { ThumbnailJob } from '../decoder-protocol.js'
import { HeicDecoder, type TiledPicture } from './heic.js'
import { freeImages, loadVips, type Vips, type VipsImage } from './vips.js'

const QUALITY = 72
const WHITE = 255
/**
 * Maximum number of pixels in an image. Phone cameras produce up to 200 megapixels, but a small
 * file can claim far more and tie up the decoder.
 */
const PIXELS_MAX = 250_000_000
/** Factors by which libjpeg can downscale while decoding, largest first. */
const JPEG_FACTORS = [8, 4, 2]

let loading: Promise<Vips> | undefined
let heic: HeicDecoder | undefined

/**
 * Loads the libraries that the job needs. The returned function renders the JPEG, and throws if the
 * image is corrupt.
 */
export async function loadRenderer(job: ThumbnailJob): Promise<() => Uint8Array> {
  const { bytes, side, libvips, libheif } = job
  loading ??= loadVips(libvips)
  const vips = await loading
  if (libheif !== undefined) heic ??= new HeicDecoder(libheif)
  return () => {
    try {
      const image =
        libheif === undefined
          ? shrinkFile(vips, bytes, side)
          : heic!.decode(bytes, side, (picture) => shrinkTiles(vips, picture, side))
      const opaque = image.hasAlpha() ? image.flatten({ background: WHITE }) : image
      // Strip the metadata, because it may reveal where the photo was taken.
      return opaque.jpegsaveBuffer({ Q: QUALITY, keep: 'none' })
    } finally {
      freeImages(vips)
    }
  }
}

/**
 * Returns the libvips options that fit an image into the thumbnail's square, rotate it upright and
 * convert it to sRGB.
 */
function fitting(image: VipsImage) {
  const hasProfile = image.getTypeof('icc-profile-data') !== 0
  return { size: 'down', ...(hasProfile && { output_profile: 'srgb' }) }
}

function checkSize({ width, height }: { width: number; height: number }): void {
  if (width * height > PIXELS_MAX)
    throw new DpsError('INVALID_ARGUMENT', 'the image has too many pixels')
}

function shrinkFile(vips: Vips, bytes: Uint8Array, side: number): VipsImage {
  const header = vips.Image.newFromBuffer(bytes)
  checkSize(header)
  if (header.getString('vips-loader') !== 'jpegload_buffer')
    return vips.Image.thumbnailBuffer(bytes, side, fitting(header))
  // By default, libvips decodes at twice the requested size or more, which takes 50 % longer.
  const longest = Math.max(header.width, header.height)
  const shortest = Math.min(header.width, header.height)
  const shrink = JPEG_FACTORS.find((factor) => longest >= factor * side && shortest >= factor) ?? 1
  const image = vips.Image.jpegloadBuffer(bytes, { shrink, access: 'sequential' })
  return image.thumbnailImage(side, fitting(header))
}

/**
 * Downscales each tile as soon as it is decoded, so that the full-size image is never in memory.
 */
function shrinkTiles(vips: Vips, picture: TiledPicture, side: number): VipsImage {
  checkSize(picture)
  const factor = shrinkFactor(picture, side)
  const tiles: VipsImage[] = []
  for (const { data, width, height, bands, rowBytes } of picture.tiles) {
    // Rows are padded to a length that need not be a whole number of pixels.
    const rows = vips.Image.newFromMemory(data, rowBytes, height, 1, vips.BandFormat.uchar)
    const trimmed = rows.crop(0, 0, width * bands, height)
    const pixels = trimmed.bandfold({ factor: bands })
    const shrunk = pixels.shrink(factor, factor, { ceil: true })
    const tile = shrunk.copyMemory()
    tile.preventAutoDelete()
    tiles.push(tile)
    freeImages(vips)
  }
  for (const tile of tiles) tile.deleteLater()
  const joined = vips.Image.arrayjoin(tiles, { across: picture.columns })
  const [left, top] = [Math.floor(picture.left / factor), Math.floor(picture.top / factor)]
  const [width, height] = [Math.ceil(picture.width / factor), Math.ceil(picture.height / factor)]
  const image = joined.crop(left, top, width, height).copy({ interpretation: 'srgb' })
  if (picture.profile === 'p3')
    return image.thumbnailImage(side, { size: 'down', input_profile: 'p3', output_profile: 'srgb' })
  if (picture.profile !== undefined) image.setBlob('icc-profile-data', picture.profile)
  return image.thumbnailImage(side, fitting(image))
}

/**
 * Returns the largest downscaling factor that leaves enough pixels and divides the tile size
 * evenly, which avoids seams between tiles.
 */
function shrinkFactor(picture: TiledPicture, side: number): number {
  const { width, height, columns, tileWidth, tileHeight } = picture
  const divides = (factor: number) =>
    tileHeight % factor === 0 && (columns === 1 || tileWidth % factor === 0)
  let factor = Math.max(1, Math.floor(Math.max(width, height) / side))
  while (!divides(factor)) factor--
  return factor
}
