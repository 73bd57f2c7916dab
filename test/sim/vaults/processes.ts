/**
 * All simulated processes share the modules in `stubs/`, which tell them apart by their access keys
 * and paths.
 */
import type { VaultLogin } from '../../../src/vault/index.js'
import type { Life } from '../files/life.js'
import type { MetaRows } from '../files/meta.js'
import type { Bucket, Sender } from './bucket.js'

export interface VaultProcess extends Sender {
  life: Life
  buckets: readonly Bucket[]
  /** The local indexes on the disk of its machine. */
  indexes: Map<string, MetaRows>
}

const processes = new Map<string, VaultProcess>()

/** @returns its login, and its folder for indexes */
export function addProcess(process: VaultProcess): { login: VaultLogin; path: string } {
  const id = `${process.name}.${processes.size}`
  processes.set(id, process)
  return { login: { accessKeyId: id, secretAccessKey: 'secret' }, path: id }
}

export function processNamed(id: string): VaultProcess {
  return processes.get(id)!
}

export function forgetProcesses(): void {
  processes.clear()
}
