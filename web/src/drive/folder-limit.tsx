/** The size limit section of a folder's details. */
import type { Entry } from '../api/drive'
import { listQuotas } from '../api/quotas'
import { useIsAdmin } from '../state/person'
import { useQuery } from '../state/use-query'
import { QuotaUse } from '../ui/quota-use'
import { SizeLimit } from '../ui/size-limit'

/** Shows a folder's quota and usage, and lets admins change the limit. */
export function FolderLimit({ folder }: { folder: Entry }) {
  const { path, version, sizeBytes } = folder
  const isAdmin = useIsAdmin()
  const key = `${path} ${version} ${sizeBytes}`
  const { value: quotas, read } = useQuery((signal) => listQuotas({ signal }), key)
  const quota = quotas?.find((each) => each.path === path)
  if (quotas === undefined || (quota === undefined && !isAdmin)) return null
  return (
    <section>
      <h2>Limit</h2>
      {quota && <QuotaUse quota={quota} onChanged={read} />}
      {isAdmin && (
        <div className="fields">
          <SizeLimit
            label="Size limit for this folder"
            path={path}
            quota={quota}
            onChanged={read}
          />
        </div>
      )}
    </section>
  )
}
