/** Loads libvips, restricted to what thumbnails need. */
import { createRequire } from 'node:module'
import type createVips from 'wasm-vips'

export type Vips = Awaited<ReturnType<typeof createVips>>
export type VipsImage = InstanceType<Vips['Image']>

/**
 * The only libvips loaders that are enabled. It has loaders for many more formats, some of which
 * have not been fuzzed.
 */
const LOADERS = ['Jpeg', 'Png', 'Webp', 'Nsgif'].map((format) => `VipsForeignLoad${format}Buffer`)
/** The functions of Emscripten's file system through which the module can access a file by path. */
const PATH_CALLS = ['open', 'stat', 'lstat', 'unlink', 'rmdir']

/** The parts of the module that are missing from its type declarations. */
interface EmscriptenModule {
  FS: Record<string, (path: string, ...rest: unknown[]) => unknown>
  setAutoDeleteLater(isOn: boolean): void
}

/**
 * Loads libvips with a single thread, no cache, no file access, and only the required loaders.
 * @param path the path of `vips-node.js`
 */
export async function loadVips(path: string): Promise<Vips> {
  const create: typeof createVips = createRequire(path)(path)
  const vips = (await create({ dynamicLibraries: [] })) as Vips & EmscriptenModule
  denyFileAccess(vips)
  // Each additional thread takes 20 MB, and a third of a second to start.
  vips.concurrency(1)
  vips.Cache.max(0)
  vips.operationBlock('VipsForeignLoad', true)
  for (const loader of LOADERS) vips.operationBlock(loader, false)
  vips.setAutoDeleteLater(true)
  return vips
}

/**
 * Makes every file appear not to exist for the module. The Node.js build of wasm-vips would
 * otherwise pass its system calls through to the real file system.
 */
function denyFileAccess({ FS }: EmscriptenModule): void {
  for (const name of PATH_CALLS) {
    const call = FS[name]!.bind(FS)
    FS[name] = (_path, ...rest) => call('', ...rest)
  }
}

/** Frees all images that were created since the last call. */
export function freeImages({ deletionQueue }: Vips): void {
  while (deletionQueue.length > 0) deletionQueue.pop()!.preventAutoDelete().delete()
}
