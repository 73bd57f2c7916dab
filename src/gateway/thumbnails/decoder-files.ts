/**
 * Locates the decoder libraries. They are separate files so that users can replace the
 * LGPL-licensed ones, and add missing ones while the node is running. `scripts/decoders.mjs` adds
 * them to the package.
 */
import { accessSync, constants } from 'node:fs'
import { delimiter, isAbsolute, join, resolve } from 'node:path'

/** The entry file of each library, relative to a decoder folder. */
const LIBRARIES = {
  libvips: 'libvips/vips-node.js',
  libheif: 'libheif/libheif.js',
  exifreader: 'exifreader/exif-reader.js',
  mediainfo: 'mediainfo/MediaInfoModule.wasm',
}

export type DecoderName = keyof typeof LIBRARIES | 'ffmpeg' | 'bubblewrap'

export interface DecoderFiles {
  /** Path of the script that is built from `decoder/main.ts`. */
  script: string
  /** Folders to search for libraries, in order of precedence. */
  folders: readonly string[]
}

/**
 * Returns the locations of the decoder script and libraries for an installation.
 * @param ownFolder a user-provided folder whose libraries take precedence over those in `distDir`
 */
export function decoderFilesIn(distDir: string, ownFolder?: string): DecoderFiles {
  const shipped = join(distDir, 'decoders')
  return {
    script: join(distDir, 'decoder.js'),
    folders: ownFolder ? [resolve(ownFolder), shipped] : [shipped],
  }
}

/**
 * Returns the path of a library's entry file in the first folder that has it, or undefined if it
 * isn't installed.
 */
export function findLibrary(
  { folders }: DecoderFiles,
  name: keyof typeof LIBRARIES,
): string | undefined {
  const paths = folders.map((folder) => join(folder, LIBRARIES[name]))
  return paths.find((path) => allows(path, constants.R_OK))
}

/**
 * Returns the path of a program's executable, or undefined if it isn't on the `PATH`. Relative
 * `PATH` entries are ignored.
 */
export function findProgram(program: string): string | undefined {
  const name = process.platform === 'win32' ? `${program}.exe` : program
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
