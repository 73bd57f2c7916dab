/** Reads the limit of the JavaScript heap from inside a node's process. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type SpawnOptions, spawnNode } from './processes.js'
import { tempDir } from './temp.js'

/** What the process sees when the node is ready. */
interface Runtime {
  pid: number
  heapLimitBytes: number
  env: Record<string, string>
}

/**
 * Starts a node with a preloaded script that reports on its runtime. `preload` is the flag in
 * `NODE_OPTIONS` that loads it.
 */
export async function spawnObservedNode(options: SpawnOptions = {}) {
  const folder = tempDir()
  const [script, report] = [join(folder, 'observe.cjs'), join(folder, 'runtime.json')]
  writeFileSync(
    script,
    `process.once('dps-node-ready', () => {
      const heapLimitBytes = require('node:v8').getHeapStatistics().heap_size_limit
      const runtime = { pid: process.pid, heapLimitBytes, env: process.env }
      require('node:fs').writeFileSync(${JSON.stringify(report)}, JSON.stringify(runtime))
    })`,
  )
  const preload = `--require ${JSON.stringify(script)}`
  const NODE_OPTIONS = [preload, options.env?.NODE_OPTIONS ?? []].flat().join(' ')
  const node = await spawnNode({ ...options, env: { ...options.env, NODE_OPTIONS } })
  const runtime = async (): Promise<Runtime> => {
    // The node answers only after it has run the script's listener.
    await node.ok(['status'])
    return JSON.parse(readFileSync(report, 'utf8'))
  }
  return { node, runtime, preload }
}
