/**
 * `node bench/phone-photo.mjs FILE` writes a JPEG of 12 megapixels with detail and noise. It has a
 * Display P3 profile, as those of phones do. This is a script of its own because libvips can't
 * start its threads with the flags of a measure.
 */
import loadVips from 'wasm-vips'

const [width, height] = [4032, 3024]
const { Image } = await loadVips({ dynamicLibraries: [] })
const bands = [64, 96, 128].map((cell_size) =>
  Image.perlin(width, height, { cell_size, uchar: true }),
)
Image.bandjoin(bands)
  .add(Image.gaussnoise(width, height, { mean: 0, sigma: 4 }))
  .cast('uchar')
  .copy({ interpretation: 'srgb' })
  .jpegsave(process.argv[2], { Q: 92, subsample_mode: 'on', profile: 'p3' })
process.exit()
