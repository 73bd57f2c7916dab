import { newWords } from '../../../src/vault/index.js'
import { Bucket } from './bucket.js'
import { Checker, type CheckerComponents } from './checker.js'

/** The first vault exists in every run, and the second one in a share of them. */
export const VAULT_NAMES = ['offsite', 'second'] as const

/** One vault of a run: its bucket, its recovery words, and the checker that observes it. All clusters share it. */
export class SimVault {
  readonly name: string
  readonly words = newWords()
  readonly bucket: Bucket
  readonly checker: Checker

  constructor(
    components: Omit<CheckerComponents, 'bucket'>,
    { name, retentionMs }: { name: string; retentionMs: number },
  ) {
    this.name = name
    this.bucket = new Bucket(components.journal, name)
    this.checker = new Checker({ ...components, bucket: this.bucket }, retentionMs)
  }
}
