import { isAbsolute } from 'node:path'
import { DpsError } from '../../base/index.js'
import { isInS3 } from '../../metadata/index.js'
import { FolderStore } from './folder-store.js'
import type { CountTraffic, ObjectStore, VaultAddress, VaultLogin } from './store.js'

/**
 * Validates a vault's address, and creates the folder store or S3 store for it. No request is sent
 * yet. The caller must close the store.
 *
 * @throws INVALID_ARGUMENT if the address is not valid, or if the credentials for S3 are missing
 */
export async function openStore(
  address: VaultAddress,
  login: VaultLogin | undefined,
  count?: CountTraffic,
): Promise<ObjectStore> {
  const { location, endpoint } = address
  if (!isInS3(address) && isAbsolute(location)) return new FolderStore(location)
  const [, bucket, path = ''] = /^s3:\/\/([\w.-]+)(?:\/(.*))?$/.exec(location) ?? []
  const names = path.split('/').filter((name) => name !== '')
  if (bucket === undefined || names.some((name) => /^\.\.?$|\p{Cc}/u.test(name))) {
    throw new DpsError('INVALID_ARGUMENT', `'${location}' is not a valid vault location`, {
      hint: 'use s3://BUCKET/PREFIX or a folder. Specify the server with: --endpoint URL',
    })
  }
  const url = URL.parse(endpoint)
  if (endpoint !== '' && (!/^https?:$/.test(url?.protocol ?? '') || url?.username !== '')) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      'the endpoint must start with https:// or http:// and must not contain credentials',
      {
        hint: 'for example: --endpoint https://s3.example.com',
      },
    )
  }
  if (address.ca !== '' && !address.ca.includes('-----BEGIN CERTIFICATE-----')) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      'the certificate authority must be a certificate in PEM format',
    )
  }
  if (!login?.accessKeyId || !login.secretAccessKey) {
    throw new DpsError('INVALID_ARGUMENT', `${location} needs an access key`, {
      hint: 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
    })
  }
  // The AWS SDK is large, so it is in a separate bundle that is loaded on demand.
  const { S3Store } = await import('./s3-store.js')
  return new S3Store({
    ...address,
    login,
    count,
    bucket,
    prefix: names.map((name) => `${name}/`).join(''),
  })
}
