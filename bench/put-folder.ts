/**
 * Put a folder of 10,000 files of 4 KiB with three copies in a cluster of four on loopback. The
 * measured folder is the second one, because V8 compiles the code during the first.
 */
import { COPIES, destroy, put, startCluster } from './cluster.js'
import { median, note, processorSeconds, ROUNDS, report } from './harness.js'
import { makeFolder, SMALL_FILES } from './small-files.js'

export async function run(): Promise<void> {
  const folders = [makeFolder(), makeFolder()]
  const rates: number[] = []
  const firstRates: number[] = []
  const copies: number[] = []
  const processorMs: number[] = []
  for (let round = 0; round < ROUNDS; round++) {
    const cluster = await startCluster()
    const used = () => cluster.reduce((sum, { pid }) => sum + processorSeconds(pid), 0)
    for (const [i, folder] of folders.entries()) {
      const usedBefore = used()
      const startedAt = performance.now()
      const placed = await put(cluster[0]!, folder, true)
      const rate = SMALL_FILES / ((performance.now() - startedAt) / 1000)
      const each = ((used() - usedBefore) * 1000) / SMALL_FILES
      note(`folder ${i + 1}: ${rate} files/s, ${each} ms of processor time each`)
      copies.push(placed)
      if (i === 0) firstRates.push(rate)
      else {
        rates.push(rate)
        processorMs.push(each)
      }
    }
    await destroy(cluster)
  }
  report({
    bench: 'put-folder-10000x4KiB-3-copies',
    unit: 'files/s',
    value: median(rates),
    firstFolder: median(firstRates),
    copies: Math.min(...copies),
    // Of all nodes together. On two cores, 600 files/s leave 3.3 ms for each file.
    processorMsPerFile: median(processorMs),
    target: '>= 600 files/s with 3 copies',
    reached: median(rates) >= 600 && Math.min(...copies) === COPIES,
  })
}
