/** Finds the decoders that are not part of dps-node. They can be installed while the node runs. */
import { accessSync, constants } from 'node:fs'
import { createRequire } from 'node:module'
import { delimiter, isAbsolute, join } from 'node:path'

export type OptionalDecoder = 'libheif-js' | 'ffmpeg'

/** libheif is under the LGPL, so it stays a package of its own. @param from a file of the installed program */
export function findLibheif(from: string): string | undefined {
  try {
    return createRequire(from).resolve('libheif-js/libheif-wasm/libheif.js')
  } catch {
    return undefined
  }
}

export function findFfmpeg(): string | undefined {
  const name = process.platform === 'win32' ? 'ffmpeg.exe' : 'ffmpeg'
  const folders = (process.env.PATH ?? '').split(delimiter).filter(isAbsolute)
  return folders.map((folder) => join(folder, name)).find(isExecutable)
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK)
    return true
  } catch {
    return false
  }
}
