/** Loads libvips, restricted to what thumbnails need. */
import { createRequire } from 'node:module'
import type createVips from 'wasm-vips'

export type Vips = Awaited<ReturnType<typeof createVips>>
export type VipsImage = InstanceType<Vips['Image']>

/** libvips has loaders for many more formats, some of which have not been fuzzed. */
const LOADERS = ['Jpeg', 'Png', 'Webp', 'Nsgif'].map((format) => `VipsForeignLoad${format}Buffer`)
/** The calls of Emscripten's file system through which the module can name a file. */
const PATH_CALLS = ['open', 'stat', 'lstat', 'unlink', 'rmdir']

/** The parts of the module that its type declarations leave out. */
interface EmscriptenModule {
  FS: Record<string, (path: string, ...rest: unknown[]) => unknown>
  setAutoDeleteLater(isOn: boolean): void
}

/** @param path of `vips-node.js` */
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

/** The build of wasm-vips for Node.js passes its system calls to the real file system. Afterwards, no file exists for it. */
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
