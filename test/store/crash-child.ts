/**
 * Puts chunks without end, and prints each digest once a barrier has covered it. The parent kills
 * it.
 */
import { createHash, randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import { LevelChunkStore } from '../../src/store/index.js'

const [path, seed] = process.argv.slice(2)
/** Then most of the time goes into beginning, clearing and deleting volumes. */
const hasSmallVolumes = Number(seed) % 2 === 1
const layout = hasSmallVolumes ? { volumeBytes: 2 ** 20, tableBytes: 2 ** 18 } : {}
const store = new LevelChunkStore({}, { path: path!, ballastBytes: 0, layout })

/** Derives the bytes from the name, so that the parent can check them. */
export function bytesOf(name: string, sizeBytes: number): Buffer {
  return Buffer.alloc(sizeBytes, createHash('sha256').update(name).digest())
}

async function writer(id: number): Promise<void> {
  for (let n = 0; ; n++) {
    const names: string[] = []
    const chunks = [100, 5000, 300_000].slice(0, 1 + (n % 3)).map((sizeBytes, i) => {
      const name = `${seed}/${id}/${n}/${i}/${sizeBytes}`
      names.push(name)
      const bytes = bytesOf(name, sizeBytes)
      const digest = new Uint8Array(createHash('sha256').update(bytes).digest())
      return { digest, kind: 'chunk' as const, bytes }
    })
    await store.put(chunks)
    await store.barrier()
    process.stdout.write(`${names.join('\n')}\n`)
  }
}

/** Stores and erases garbage, so that the chunks around it are moved. */
async function eraser(): Promise<void> {
  while (hasSmallVolumes) {
    const bytes = randomBytes(1000)
    const digest = new Uint8Array(createHash('sha256').update(bytes).digest())
    await store.put([{ digest, kind: 'chunk', bytes }])
    await store.collect(Readable.from([digest]), { isGarbage: () => true, erases: true })
    await store.reclaim()
  }
}

await store.start()
process.stdout.write('ready\n')
await Promise.all([eraser(), ...[0, 1, 2, 3].map(writer)])
