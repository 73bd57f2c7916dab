/** Mounts of a real node in a real folder. */
import { closeSync, mkdirSync, openSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { canMakeHosts, Hosts } from './hosts.js'
import type { TestNode } from './processes.js'
import { cleanUp, tempDir } from './temp.js'
import { TestCluster } from './test-cluster.js'

/** Why folders can't be mounted here. Undefined if they can. */
export const noMountReason = reason()

function reason(): string | undefined {
  if (process.platform !== 'linux') return 'only Linux mounts folders'
  if (process.getuid?.() !== 0) return 'needs root'
  try {
    closeSync(openSync('/dev/fuse', 'r+'))
    return undefined
  } catch {
    return '/dev/fuse is missing'
  }
}

/** Mounts the cluster in a new folder, until the end of the test. */
export async function mountNode(
  node: Pick<TestNode, 'ok' | 'run'>,
  ...options: string[]
): Promise<string> {
  const folder = join(tempDir(), 'mnt')
  mkdirSync(folder)
  await node.ok(['mount', folder, ...options])
  cleanUp(async () => {
    await node.run(['umount', '--lazy', folder])
  })
  return folder
}

/** Why there can't be several hosts with mounts here. */
export const noMountedHostsReason =
  noMountReason ?? (canMakeHosts() ? undefined : 'network namespaces are not allowed')

export interface MountedHosts {
  cluster: TestCluster
  hosts: Hosts
  /** The folder in which each host sees the cluster. */
  folders: string[]
}

/** A cluster whose nodes are on hosts of their own, each with a mount. */
export async function mountHosts(count: number, ...options: string[]): Promise<MountedHosts> {
  const hosts = new Hosts(count, cleanUp)
  const cluster = await TestCluster.start(count, (at) => ({
    prefix: hosts.prefix(at),
    listen: `/ip4/${hosts.address(at)}/tcp/4101`,
    flags: ['--api', `${hosts.control(at)}:0`],
  }))
  const folders = await Promise.all(cluster.nodes.map((node) => mountNode(node, ...options)))
  return { cluster, hosts, folders }
}

/** The server that the keeper has started for this folder. */
export function mountServerOf(folder: string): number {
  for (const pid of readdirSync('/proc')) {
    if (!/^\d+$/.test(pid)) continue
    try {
      const [command = '', ...args] = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0')
      const isServer = args.includes('--serve') && args.join().includes(encodeURIComponent(folder))
      if (isServer && !/sh$/.test(command)) return Number(pid)
    } catch {
      // The process has ended.
    }
  }
  // As a process id, 0 would mean all processes of this test.
  throw new Error(`no process serves ${folder}`)
}
