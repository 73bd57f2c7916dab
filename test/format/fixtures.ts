/** The recorded files of each format. `npm run record-format` adds what is missing, and replaces nothing. */
import { join } from 'node:path'
import { FORMAT } from '../../src/base/index.js'
import { ROOT } from '../support/processes.js'

export const IS_RECORDING = process.env.npm_lifecycle_event === 'record-format'

export const SAMPLES_FILE = join(ROOT, 'test', 'fixtures', `samples-format-${FORMAT}.jsonl`)

export const VOLUMES_FIXTURE = join(ROOT, 'test', 'fixtures', `volumes-format-${FORMAT}.tar.gz`)

export function dataDirFixture(format = FORMAT): string {
  return join(ROOT, 'test', 'fixtures', `data-dir-format-${format}.tar.gz`)
}
