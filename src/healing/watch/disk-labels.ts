/**
 * Remembers the model and serial number of every disk in the cluster. A person needs them most
 * when the disk has died, and can no longer be asked.
 */
import type { Table } from '../../base/index.js'
import type { Problem } from '../../health/index.js'
import type { NodeRecord, NodeReports } from '../../metadata/index.js'
import { diskIdOfMember } from '../copies/machines.js'

export interface DiskLabelsComponents {
  records(): readonly NodeRecord[]
  reports: Pick<NodeReports, 'of'>
  table: Pick<Table, 'get' | 'put'>
}

interface Label {
  machine: string
  /** The id by which problems refer to the disk. */
  id: string
  path: string
  hardware: string
}

const KEY = 'disk-labels'
/** Maximum number of labels. Those that were learned first are dropped. */
const LABELS_MAX = 1024

/** Learns the labels of disks from the members' reports, and keeps them across restarts. */
export class DiskLabels {
  readonly serviceId = 'disk-labels'
  readonly #components: DiskLabelsComponents
  #labels: Label[] = []

  constructor(components: DiskLabelsComponents) {
    this.#components = components
  }

  /** Loads the saved labels. If that fails, they are learned again. */
  async start(): Promise<void> {
    try {
      const bytes = await this.#components.table.get(KEY)
      if (bytes !== undefined) this.#labels = JSON.parse(Buffer.from(bytes).toString())
    } catch {}
  }

  /** Takes the labels from the current reports, and saves them in the background if any is new. */
  learn(): void {
    const { records, reports, table } = this.#components
    const before = this.#labels
    for (const { peerId, machine = peerId, diskPath } of records()) {
      for (const disk of reports.of(peerId)?.machine?.disks ?? []) {
        const id = diskPath === undefined ? disk.id : diskIdOfMember(peerId)
        const { hardware = '', state } = disk
        // A working disk without a label may have been copied from a drive that had one.
        if (hardware !== '' || state === 'ok')
          this.#set({ machine, id, path: diskPath ?? disk.path, hardware })
      }
    }
    if (this.#labels !== before)
      table.put(KEY, Buffer.from(JSON.stringify(this.#labels))).catch(() => {})
  }

  #set(label: Label): void {
    const known = this.#labels.find(({ id }) => id === label.id)
    const isKnown = known?.hardware === label.hardware && known.path === label.path
    if (isKnown || (known === undefined && label.hardware === '')) return
    this.#labels = [...this.#labels.filter((each) => each !== known), label].slice(-LABELS_MAX)
  }

  /** Returns the model and serial number of the disk that a problem is about, if they are known. */
  of({ subject, disk, place }: Problem): string | undefined {
    if (place === undefined || disk === '') return undefined
    const { member, machine, diskPath } = place
    const id = diskPath === undefined ? subject : diskIdOfMember(member)
    // Without an id, only a disk that is in use can be meant, and the reports say which one that is.
    const reported = this.#components.reports.of(member)?.machine?.disks
    const wanted = id || reported?.find(({ path }) => path === disk)?.id
    const label = this.#labels.find((each) => each.machine === machine && each.id === wanted)
    return label?.hardware || undefined
  }
}
