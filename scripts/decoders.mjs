/**
 * The libraries that read pictures and videos. They are copied unchanged into `dist/decoders/`, not
 * bundled, because the LGPL requires that users can replace them, and the MPL applies per file.
 * `DPS_BUILD_HEIC=off` leaves out libheif and its decoder for HEVC.
 * See docs/internals/gateway.md#photos-and-videos.
 */
import { readFileSync } from 'node:fs'
import { basename, join } from 'node:path'

const LIBRARIES = [
  {
    folder: 'libvips',
    name: 'wasm-vips',
    licence: 'MIT AND LGPL-3.0-or-later',
    source: 'https://github.com/kleisauke/wasm-vips',
    files: ['lib/vips-node.js', 'lib/vips.wasm', 'versions.json'],
    notices: [
      'LICENSE',
      'THIRD-PARTY-NOTICES.md',
      '../../scripts/licenses/LGPL-3',
      '../../scripts/licenses/GPL-3',
    ],
  },
  {
    folder: 'libheif',
    name: 'libheif-js',
    licence: 'LGPL-3.0-or-later',
    source: 'https://github.com/catdad-experiments/libheif-js',
    files: ['libheif-wasm/libheif.js', 'libheif-wasm/libheif.wasm'],
    notices: ['libheif-wasm/LICENSE'],
    contains:
      'They contain libheif (https://github.com/strukturag/libheif) and the HEVC decoder libde265\n' +
      '(https://github.com/strukturag/libde265), both copyright Dirk Farin and struktur AG, and under the LGPL 3.0.\n',
  },
  {
    folder: 'exifreader',
    name: 'exifreader',
    licence: 'MPL-2.0',
    source: 'https://github.com/mattiasw/ExifReader',
    files: ['dist/exif-reader.js'],
    notices: ['LICENSE'],
  },
  {
    folder: 'mediainfo',
    name: 'mediainfo.js',
    licence: 'BSD-2-Clause',
    source: 'https://github.com/buzz/mediainfo.js',
    files: ['dist/MediaInfoModule.wasm'],
    notices: ['LICENSE.txt'],
  },
]

/** Whether the build includes HEIC. */
export function hasHeic({ DPS_BUILD_HEIC = 'on' } = process.env) {
  if (DPS_BUILD_HEIC === 'on' || DPS_BUILD_HEIC === 'off') return DPS_BUILD_HEIC === 'on'
  throw new Error(`DPS_BUILD_HEIC must be on or off, not ${DPS_BUILD_HEIC}`)
}

/**
 * Returns the `files` of the folder `out`, each as `{ path, contents }`, and the `packages` that
 * they come from.
 */
export function decoders({ root, out }) {
  // The package's own scripts are ES modules, and those of the libraries are not.
  const files = [{ path: join(out, 'package.json'), contents: '{ "type": "commonjs" }\n' }]
  const packages = []
  for (const library of LIBRARIES.filter(({ folder }) => folder !== 'libheif' || hasHeic())) {
    const { folder, name, licence, source, notices, contains = '' } = library
    const read = (file) => readFileSync(join(root, 'node_modules', name, file))
    const { version } = JSON.parse(read('package.json'))
    const intro =
      `These files are unchanged copies from the npm package ${name} ${version} (${licence}).\n` +
      contains +
      `Source code and build scripts: ${source}\n` +
      'To use another build of them, see the setting photos.decoders of dps-node.\n'
    files.push(
      ...library.files.map((file) => ({
        path: join(out, folder, basename(file)),
        contents: read(file),
      })),
      { path: join(out, folder, 'LICENSE'), contents: [intro, ...notices.map(read)].join('\n') },
    )
    packages.push({ name, version, licence })
  }
  return { files, packages }
}
