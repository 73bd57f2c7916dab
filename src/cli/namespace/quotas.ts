/** The commands of `quota`. */

import type { CliCommand } from '../api/context.js'
import { clusterPath } from '../api/target.js'
import { expectedOf, sizeArgument } from '../options.js'
import { humanBytes, shown } from '../output/format.js'

export const quotaList: CliCommand = async (context) => {
  const { client } = await context.running()
  const { quotas } = await client.namespace.listQuotas({}, { signal: context.signal })
  if (context.json) {
    for (const { path, limitBytes, usedBytes, isCounting } of quotas) {
      context.value({ path, limitBytes, usedBytes, isCounting })
    }
    return
  }
  if (quotas.length === 0) {
    context.note('no folder has a quota; set one with: dps-node quota set /photos 100GB')
    return
  }
  const rows = quotas.map(({ path, limitBytes, usedBytes, isCounting }) => {
    return [
      shown(path),
      `${humanBytes(usedBytes)} of ${humanBytes(limitBytes)}`,
      isCounting ? 'counting' : '',
    ]
  })
  context.table(rows, 0)
}

export const quotaSet: CliCommand = async (context, [path, size], options) => {
  const limitBytes = sizeArgument('<size>')(String(size))
  const { client } = await context.running()
  const request = { path: clusterPath(String(path)), limitBytes }
  await client.namespace.setQuota(
    { ...request, ...expectedOf(options) },
    { signal: context.signal },
  )
  if (context.json) context.value({ event: 'set', ...request })
  else context.line(`${shown(request.path)} may have ${humanBytes(request.limitBytes)}`)
}

export const quotaRemove: CliCommand = async (context, [given], options) => {
  const { client } = await context.running()
  const path = clusterPath(String(given))
  const request = { path, limitBytes: 0, ...expectedOf(options) }
  await client.namespace.setQuota(request, { signal: context.signal })
  if (context.json) context.value({ event: 'removed', path })
  else context.line(`${shown(path)} has no quota any more`)
}
