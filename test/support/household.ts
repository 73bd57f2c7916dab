/** Helpers for tests of one or two machines. */
import { readFileSync } from 'node:fs'
import { expect } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { randomBytes, sha256 } from './data.js'
import { type SpawnOptions, spawnNode, type TestNode } from './processes.js'
import { eventually } from './temp.js'
import { freePort } from './test-cluster.js'

/** Starts a node that keeps its port, and notices silent members within seconds. */
export async function startMachine(name: string, options: SpawnOptions = {}): Promise<TestNode> {
  const env = { DPS_CLUSTER_SUSPECT_AFTER: '2s', DPS_CLUSTER_OFFLINE_AFTER: '4s', ...options.env }
  const listen = `/ip4/127.0.0.1/tcp/${await freePort()}`
  return spawnNode({ listen, flags: ['--name', name], ...options, env })
}

export async function invite(node: TestNode): Promise<string> {
  return (await node.ok(['cluster', 'invite'], { ownProcess: false })).stdout.trim()
}

/** Waits until the output of `status` matches, and returns it. */
export function untilStatus(node: TestNode, pattern: RegExp): Promise<string> {
  const look = async () => {
    const { stdout } = await node.run(['status'])
    expect(stdout).toMatch(pattern)
    return stdout
  }
  return eventually(`the status ${pattern}`, look, { timeoutMs: 120_000 })
}

/** The process ids of a node's disk members. Linux only. */
export function diskMembersOf({ pid }: TestNode): number[] {
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8')
  return children.split(' ').filter(Boolean).map(Number)
}

/** Writes files, and remembers those that the drive has acknowledged. */
export class Files {
  /** The SHA-256 of each file, by its path. */
  readonly acknowledged = new Map<string, string>()
  #count = 0

  /** @returns the path */
  async put(node: TestNode, sizeBytes: number): Promise<string> {
    const path = `/file-${this.#count++}`
    const bytes = randomBytes(sizeBytes, this.#count)
    const response = await fetch(`${node.api}/v1/files${path}`, {
      method: 'PUT',
      headers: { authorization: `Bearer ${node.token}` },
      body: new Uint8Array(bytes),
    })
    const text = await response.text()
    if (!response.ok) throw new Error(`PUT ${path}: ${response.status} ${text}`)
    this.acknowledged.set(path, sha256(bytes))
    return path
  }

  /**
   * Writes small and large files without a pause. The returned function ends that, and returns the
   * errors.
   */
  keepWriting(node: TestNode): () => Promise<unknown[]> {
    const errors: unknown[] = []
    let isStopped = false
    const writing = (async () => {
      for (let at = 0; !isStopped && node.running; at++) {
        await this.put(node, at % 8 === 7 ? 2_000_000 : 3_000).catch((error) => errors.push(error))
        await new Promise((resolve) => setTimeout(resolve, 100))
      }
    })()
    return async () => {
      isStopped = true
      await writing
      return errors
    }
  }

  /** Resolves when this many more files are acknowledged. */
  async more(count: number): Promise<void> {
    const wanted = this.acknowledged.size + count
    await eventually(`${count} more files`, () => this.acknowledged.size >= wanted)
  }

  /** Reads the files, by default all that were acknowledged, and compares their bytes. */
  async check(node: TestNode, paths = [...this.acknowledged.keys()]): Promise<void> {
    const client = new ApiClient({ url: node.api, token: node.token, onStale: () => {} })
    try {
      for (const path of paths) {
        const pieces: Uint8Array[] = []
        for await (const piece of (await client.downloadPath(path)).body)
          pieces.push(Buffer.from(piece))
        expect(sha256(Buffer.concat(pieces)), path).toBe(this.acknowledged.get(path))
      }
    } finally {
      client.close()
    }
  }
}
