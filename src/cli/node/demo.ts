/** The `demo` command, which runs a throwaway cluster on this machine. */

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { raceSignal } from '../../base/index.js'
import { ApiClient } from '../../client/index.js'
import { loadSettings } from '../../config/index.js'
import type { DpsNode } from '../../node/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { count } from '../output/format.js'

const NODES = 3

interface DemoNode {
  name: string
  dataDir: string
  node: DpsNode
}

/**
 * Implements `demo`: starts a cluster in a temporary folder and runs it until Ctrl-C, then deletes
 * all of its data.
 */
export const demo: CliCommand = async (context, _args, options) => {
  const { signal } = context
  const folder = await mkdtemp(join(tmpdir(), 'dps-demo-'))
  const nodes: DemoNode[] = []
  try {
    const total = (options.nodes as number | undefined) ?? NODES
    context.progress.start('starting')
    for (const name of 'abcdefghi'.slice(0, total)) {
      signal.throwIfAborted()
      context.progress.updateCount(nodes.length + 1, total, 'nodes')
      nodes.push(await startNode(folder, name))
    }
    await joinAll(nodes, signal)
    announce(context, folder, nodes)
    // Each node can be stopped with `dps-node stop`. The demo exits once all of them have stopped.
    const allStopped = Promise.all(
      nodes.map(async ({ node }) => {
        await node.stopped
        await node.stop()
      }),
    )
    await raceSignal(allStopped, signal).catch((error) => {
      // Ctrl-C is the normal way to exit.
      if (!signal.aborted) throw error
    })
  } finally {
    await Promise.allSettled(nodes.map(({ node }) => node.stop()))
    await rm(folder, { recursive: true, force: true })
  }
}

async function startNode(folder: string, name: string): Promise<DemoNode> {
  const { createNode } = await import('../../node/index.js')
  const dataDir = join(folder, name)
  const flags = {
    'node.name': name,
    'network.listen': ['/ip4/127.0.0.1/tcp/0'],
    'network.mdns': false,
    'api.listen': '127.0.0.1:0',
    'log.level': 'error',
  }
  // Ignore the environment, because it may configure the user's real node with other addresses and
  // peers.
  const node = await createNode(await loadSettings({ dataDir, flags, env: {} }))
  await node.start()
  return { name, dataDir, node }
}

async function joinAll([first, ...others]: readonly DemoNode[], signal: AbortSignal) {
  if (first === undefined || others.length === 0) return
  const inviting = new ApiClient(first.node.api)
  try {
    const { token } = await inviting.cluster.invite({ uses: others.length }, { signal })
    for (const { node } of others) {
      const joining = new ApiClient(node.api)
      try {
        await joining.cluster.join({ token }, { signal })
      } finally {
        joining.close()
      }
    }
  } finally {
    inviting.close()
  }
}

function announce(context: CommandContext, folder: string, nodes: readonly DemoNode[]): void {
  if (context.json) {
    const list = nodes.map(({ name, dataDir, node }) => ({
      name,
      dataDir,
      peerId: node.peerId,
      api: node.api.url,
    }))
    context.value({ event: 'ready', folder, nodes: list })
    return
  }
  const { program } = context.io
  const first = nodes[0]!
  const last = nodes.at(-1)!
  const on = ({ dataDir }: DemoNode) => `--data-dir ${dataDir}`
  context.line(`A cluster of ${count(nodes.length, 'node')} is running on this machine:`)
  for (const { name, node } of nodes) context.line(`  ${name}  ${node.api.url}`)
  context.line('')
  context.line('Try in another terminal:')
  context.line(`  echo hello | ${program} put - /hello.txt ${on(first)}`)
  context.line(`  ${program} cat /hello.txt ${on(last)}`)
  context.line(`  ${program} cluster status ${on(first)}`)
  if (nodes.length > 2) {
    context.line(`  ${program} stop ${on(first)}     # the others keep running`)
    context.line(`  ${program} ls / ${on(last)}`)
  }
  context.line('')
  context.line('Press Ctrl-C to stop the demo and delete its files.')
}
