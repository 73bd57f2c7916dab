/**
 * The client of the AWS SDK, connected to the simulated buckets. The access key names the process
 * that sends.
 */
import type { S3Input, S3Request } from '../bucket.js'
import { processNamed, type VaultProcess } from '../processes.js'

const middlewareStack = { add() {} }

export class S3Client {
  readonly middlewareStack = middlewareStack
  readonly #process: VaultProcess

  constructor({ credentials }: { credentials: { accessKeyId: string } }) {
    this.#process = processNamed(credentials.accessKeyId)
  }

  async send(request: S3Request, { abortSignal }: { abortSignal: AbortSignal }): Promise<object> {
    const { life, buckets } = this.#process
    const bucket = buckets.find(({ name }) => name === request.input.Bucket)!
    await life.check()
    abortSignal.throwIfAborted()
    // A request that was sent still arrives, even if its process has exited or aborted it.
    return bucket.send(this.#process, request).finally(() => life.check())
  }

  destroy(): void {}
}

function command(action: S3Request['action']) {
  return class {
    readonly middlewareStack = middlewareStack
    readonly action = action
    readonly input: S3Input

    constructor(input: S3Input) {
      this.input = input
    }
  }
}

export const GetObjectCommand = command('get')
export const PutObjectCommand = command('put')
export const DeleteObjectCommand = command('delete')
export const ListObjectsV2Command = command('list')
export const ListObjectVersionsCommand = command('list versions')
export const CreateBucketCommand = command('other')
export const GetObjectRetentionCommand = command('get lock')
export const PutObjectRetentionCommand = command('put lock')
