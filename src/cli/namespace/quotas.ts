/** The commands of `quota`. */
import type { CliCommand } from '../api/session.js'
import { clusterPath } from '../api/target.js'
import { expectedOf, sizeArgument } from '../options.js'
import { humanBytes, shown } from '../output/format.js'

export const quotaList: CliCommand = async (session) => {
  const { client } = await session.running()
  const { quotas } = await client.namespace.listQuotas({}, { signal: session.signal })
  if (session.json) {
    for (const { path, limitBytes, usedBytes, isCounting } of quotas) {
      session.value({ path, limitBytes, usedBytes, isCounting })
    }
    return
  }
  if (quotas.length === 0) {
    session.note('no folder has a quota; set one with: dps-node quota set /photos 100GB')
    return
  }
  const rows = quotas.map(({ path, limitBytes, usedBytes, isCounting }) => {
    return [
      shown(path),
      `${humanBytes(usedBytes)} of ${humanBytes(limitBytes)}`,
      isCounting ? 'counting' : '',
    ]
  })
  session.table(rows, 0)
}

export const quotaSet: CliCommand = async (session, [path, size], options) => {
  const limitBytes = sizeArgument('<size>')(String(size))
  const { client } = await session.running()
  const request = { path: clusterPath(String(path)), limitBytes }
  await client.namespace.setQuota(
    { ...request, ...expectedOf(options) },
    { signal: session.signal },
  )
  if (session.json) session.value({ event: 'set', ...request })
  else session.line(`${shown(request.path)} may have ${humanBytes(request.limitBytes)}`)
}

export const quotaRemove: CliCommand = async (session, [given], options) => {
  const { client } = await session.running()
  const path = clusterPath(String(given))
  const request = { path, limitBytes: 0, ...expectedOf(options) }
  await client.namespace.setQuota(request, { signal: session.signal })
  if (session.json) session.value({ event: 'removed', path })
  else session.line(`${shown(path)} has no quota any more`)
}
