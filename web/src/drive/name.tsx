import { splitName } from '../ui/format'

/** Shows a file name, truncated in the middle if necessary so that its ending stays visible. */
export function Name({ name }: { name: string }) {
  const [stem, ending] = splitName(name)
  return (
    <span className="name" title={name}>
      <span className="stem">{stem}</span>
      {ending !== '' && <span>{ending}</span>}
    </span>
  )
}
