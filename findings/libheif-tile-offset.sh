#!/usr/bin/env bash
# libheif-js 1.23.7: the tiles of a turned HEIC picture, as phones take it upright, don't begin at `left_offset`.
#
# Guess:     heif_image_handle_get_image_tiling tells how far the first tile reaches over the left edge:
#            6 tiles of 512 pixels for a width of 3024 reach over by 48.
# Behaviour: it tells the visible part of that tile, 464. A picture that is put together by it is shifted.
# Seen:      width=3024 overhang=48 left_offset=464
# For us:    the offset only tells at which edge the tiles reach over (src/gateway/thumbnails/heic.ts).
#
# Needs npm and Python with venv. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
tar xzf "$(npm pack --silent libheif-js@1.23.7)"
python3 -m venv venv
venv/bin/pip install --quiet pillow-heif==1.9.0 pillow==13.0.0

venv/bin/python -c '
import pillow_heif
from PIL import Image
pillow_heif.register_heif_opener()
pillow_heif.options.GRID_TILE_SIZE = 512
exif = Image.Exif()
exif[0x0112] = 6
Image.new("RGB", (4032, 3024)).save("a.heic", exif=exif.tobytes())'

seen=$(node -p '
  const lib = require("./package/wasm-bundle.js"), bytes = fs.readFileSync("a.heic");
  const [error, out, file] = [256, 256, bytes.length].map((size) => lib._malloc(size));
  lib.HEAPU8.set(bytes, file);
  const context = lib._heif_context_alloc();
  lib._heif_context_read_from_memory_without_copy(error, context, file, bytes.length, 0);
  lib._heif_context_get_primary_image_handle(error, context, out);
  lib._heif_image_handle_get_image_tiling(error, lib.HEAPU32[out / 4], 1, out);
  const [, columns, , tileWidth, , width, , , left] = lib.HEAPU32.subarray(out / 4);
  `width=${width} overhang=${columns * tileWidth - width} left_offset=${left}`')
echo "$seen"
[ "$seen" = 'width=3024 overhang=48 left_offset=464' ]
