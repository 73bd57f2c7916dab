/** The `s3 key` commands, which create, list and revoke S3 access keys. */

import { requireCurrentNode } from '../../client/index.js'
import { foldersText } from '../access/folders.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { clusterPath } from '../api/target.js'
import { localDay, shown } from '../output/format.js'

/** Creates an S3 access key, and returns it with an endpoint that this machine can reach. */
export async function createKey(
  context: CommandContext,
  { path, readOnly = false, showPast = false, user = '' }: KeyOptions,
) {
  const { client, url } = await context.running()
  // A bucket has the same permissions as the top-level folder with the same name.
  const folder = path === undefined ? '' : clusterPath(path).replace(/^s3:\//, '')
  const request = { path: folder, readOnly, showPast, user }
  await requireCurrentNode(client, { signal: context.signal })
  const key = await client.s3.createKey(request, { signal: context.signal })
  // The node reports the endpoint for its own machine. A remote caller can use the API's URL
  // instead, which also serves S3 unless it requires a shared key.
  const { remote } = context
  const isRemote = remote !== undefined && remote.sharedKey === undefined
  return {
    ...key,
    endpoint: isRemote ? url : key.endpoint,
    needsCa: isRemote && Boolean(remote.ca),
  }
}

interface KeyOptions {
  path?: string | undefined
  readOnly?: boolean
  showPast?: boolean
  user?: string
}

/**
 * Runs `s3 key create`: creates an S3 access key and prints its secret, which can't be retrieved
 * later.
 */
export const keyCreate: CliCommand = async (context, _, options) => {
  const key = await createKey(context, options as KeyOptions)
  const { id: accessKeyId, secret: secretAccessKey, endpoint, region } = key
  if (context.json) {
    context.value({ accessKeyId, secretAccessKey, endpoint, region })
    return
  }
  context.line(`Access key  ${accessKeyId}`)
  context.line(`Secret key  ${secretAccessKey}`)
  context.line(`Endpoint    ${endpoint}`)
  context.line(`Region      ${region}`)
  context.note('note: the secret key will not be shown again')
}

/** Runs `s3 key ls`: lists the S3 access keys with their paths and permissions. */
export const keyList: CliCommand = async (context) => {
  const { client } = await context.node()
  const { keys } = await client.s3.listKeys({}, { signal: context.signal })
  if (context.json) {
    for (const { id, path, readOnly, user, created, isSuspended } of keys) {
      context.value({
        accessKeyId: id,
        path,
        readOnly,
        user: user || null,
        created: created || null,
        ...(isSuspended && { suspended: true }),
      })
    }
    return
  }
  if (keys.length === 0) {
    context.note('there are no access keys; create one with: dps-node s3 key create --path /BUCKET')
    return
  }
  const rows = keys.map(({ id, path, readOnly, user, created, isSuspended }) => [
    id,
    isSuspended ? foldersText({ paths: [], suspendedPaths: [path] }) : shown(path),
    `${readOnly ? 'read only' : 'read and write'}${user && `, limited to ${user}'s access`}`,
    created === '' ? 'in the settings' : localDay(Date.parse(created)),
  ])
  context.table([['ACCESS KEY', 'PATH', 'RIGHTS', 'CREATED'], ...rows], 1)
}

/** Runs `s3 key rm`: revokes an S3 access key by its id. */
export const keyRemove: CliCommand = async (context, [id]) => {
  const { client } = await context.node()
  await client.s3.removeKey({ id: String(id) }, { signal: context.signal })
  if (context.json) context.value({ event: 'removed', accessKeyId: id })
  else context.line(`removed ${id}`)
}
