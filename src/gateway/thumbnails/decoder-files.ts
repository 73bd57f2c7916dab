/**
 * Finds the decoders. They are separate files, so that users can replace those under the LGPL, and add those that are
 * missing while the node runs. `scripts/decoders.mjs` puts them into the package.
 */
import { accessSync, constants } from 'node:fs'
import { delimiter, isAbsolute, join, resolve } from 'node:path'

/** The file through which each library is loaded, relative to a folder of decoders. */
const LIBRARIES = {
  libvips: 'libvips/vips-node.js',
  libheif: 'libheif/libheif.js',
  mediainfo: 'mediainfo/MediaInfoModule.wasm',
}

export type DecoderName = keyof typeof LIBRARIES | 'ffmpeg'

export interface DecoderFiles {
  /** The built file of `decoder/main.ts`. */
  script: string
  /** The folders that contain libraries. The first one that has a library wins. */
  folders: readonly string[]
}

/** @param ownFolder a folder of the user, whose libraries replace those in `distDir` */
export function decoderFilesIn(distDir: string, ownFolder?: string): DecoderFiles {
  const shipped = join(distDir, 'decoders')
  return {
    script: join(distDir, 'decoder.js'),
    folders: ownFolder ? [resolve(ownFolder), shipped] : [shipped],
  }
}

export function findLibrary(
  { folders }: DecoderFiles,
  name: keyof typeof LIBRARIES,
): string | undefined {
  const paths = folders.map((folder) => join(folder, LIBRARIES[name]))
  return paths.find((path) => allows(path, constants.R_OK))
}

export function findFfmpeg(): string | undefined {
  const name = process.platform === 'win32' ? 'ffmpeg.exe' : 'ffmpeg'
  const folders = (process.env.PATH ?? '').split(delimiter).filter(isAbsolute)
  return folders.map((folder) => join(folder, name)).find((path) => allows(path, constants.X_OK))
}

function allows(path: string, mode: number): boolean {
  try {
    accessSync(path, mode)
    return true
  } catch {
    return false
  }
}
