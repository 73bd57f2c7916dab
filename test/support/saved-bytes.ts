import type { SavedFiles } from '../../src/recovery/saved-files.js'

/** Reads files as a restore does. A file that is incomplete is undefined. */
export async function savedBytes(
  saved: SavedFiles,
  paths: readonly string[],
): Promise<(Buffer | undefined)[]> {
  const entries = paths.map((path) => saved.stat(path))
  const plan = saved.plan<number>()
  for (const [at, { fileId, sizeBytes }] of entries.entries())
    await plan.add(at, { fileId: fileId!, sizeBytes })
  const written = entries.map(({ sizeBytes }) => Buffer.alloc(sizeBytes))
  const ended: (Buffer | undefined)[] = paths.map(() => undefined)
  for await (const piece of plan.read()) {
    const bytes = written[piece.file]!
    if (piece.bytes !== undefined) bytes.set(piece.bytes, piece.offset)
    else if (piece.missing === undefined) ended[piece.file] = Buffer.from(bytes)
  }
  return ended
}
