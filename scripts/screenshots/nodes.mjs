/** The nodes behind the pictures of the web app. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'

const BIN = fileURLToPath(new URL('../../bin/dps-node.cjs', import.meta.url))

/** Starts a node, whose data goes into a folder. */
export async function startNode(folder, name) {
  const dataDir = join(folder, name)
  const args = ['--data-dir', dataDir, '--name', name, '--no-mdns', '--log-level', 'error']
  const local = ['--api', '127.0.0.1:0', '--listen', '/ip4/127.0.0.1/tcp/0']
  const child = spawn(process.execPath, [BIN, 'start', ...args, ...local], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  for await (const line of createInterface(child.stdout)) {
    if (line === 'Daemon is ready') break
  }
  child.stdout.resume()
  return {
    /** Runs a command of this node, and returns its output. */
    run: (...command) =>
      execFileSync(process.execPath, [BIN, ...command, '--data-dir', dataDir], {
        encoding: 'utf8',
        stdio: ['ignore', 'pipe', 'pipe'],
      }).trim(),
    stop: async () => {
      const ended = once(child, 'exit')
      child.kill()
      await ended
    },
  }
}

/** Starts further nodes, which join the cluster of the first one. */
export async function addNodes(folder, first, names) {
  const token = first.run('cluster', 'invite', '--uses', `${names.length}`, '--json')
  const nodes = []
  for (const name of names) {
    const node = await startNode(folder, name)
    nodes.push(node)
    node.run('cluster', 'join', '--full-time', JSON.parse(token).token)
  }
  return nodes
}
