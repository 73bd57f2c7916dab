/**
 * The messages between members that are JSON and have no proto, as they were released. Only
 * optional fields may be added. `json-messages.test.ts` type-checks this file.
 */
import { expectTypeOf } from 'vitest'
import type { SnapshotList } from '../../src/vault/member/repositories.js'
import type { VaultActivity, VaultReport, VaultTaskRequest } from '../../src/vault/tasks/report.js'

type Task = 'backup' | 'recall' | 'lock' | 'cool' | 'prune' | 'check'

interface Released {
  request: {
    name: string
    task: Task
    all?: boolean
    force?: boolean
    abandoned?: boolean
    confirmation?: string
  }
  activity: { task: Task; doneBytes: number; notice: string }
  report: {
    snapshotId?: string
    isComplete?: boolean
    storedBytes?: number
    files: number
    uploadedBytes: number
    freedBytes: number
    droppedSnapshots: number
    packs: number
    checkedPacks: number
    lockedUntilMs: number
    losses?: string[]
    confirmation?: string
    heldFiles?: number
    findings: string[]
    problemCount: number
    problems: { path: string; reason: string }[]
  }
  snapshots: {
    snapshots: { id: string; timeMs: number; paths: string[]; missing: number }[]
    damaged: number
  }
}

interface Current {
  request: VaultTaskRequest
  activity: VaultActivity
  report: VaultReport
  snapshots: SnapshotList
}

/** Without this, an optional field could be renamed. */
type WithAllFields<T> = { [Message in keyof T]: Required<T[Message]> }

expectTypeOf<Released>().toExtend<Current>()
expectTypeOf<Current>().toExtend<Released>()
expectTypeOf<WithAllFields<Current>>().toExtend<WithAllFields<Released>>()
