/** The text of a systemd unit that runs a node. */
export interface UnitInit {
  /** The program and its arguments, by absolute paths. */
  command: readonly string[]
  /** The user that the node runs as, in a unit of the whole machine. Undefined in a unit of one user. */
  user?: string
}

export function unitText({ command, user }: UnitInit): string {
  const isSystem = user !== undefined
  const lines = [
    '[Unit]',
    'Description=dps-node, peer-to-peer storage',
    // The service managers of users don't know this target.
    ...(isSystem ? ['Wants=network-online.target', 'After=network-online.target'] : []),
    '',
    '[Service]',
    ...(isSystem ? [`User=${user}`] : []),
    // Otherwise the C library keeps freed memory for each thread.
    'Environment=MALLOC_ARENA_MAX=2',
    `ExecStart=${command.map(quoted).join(' ')}`,
    // No restart after `dps-node stop`. None after exit code 2 either, because invalid settings stay invalid.
    'Restart=on-failure',
    'RestartSec=5',
    'RestartPreventExitStatus=2',
    'TimeoutStopSec=120',
    'LimitNOFILE=65536',
    'NoNewPrivileges=yes',
    '',
    '[Install]',
    `WantedBy=${isSystem ? 'multi-user.target' : 'default.target'}`,
    '',
  ]
  return lines.join('\n')
}

/** Escapes an argument for systemd, which gives `%`, `$`, `"` and `\` a meaning. */
function quoted(argument: string): string {
  const escaped = argument.replace(/[\\"]/g, '\\$&').replace(/%/g, '%%').replace(/\$/g, '$$$$')
  return /^[\w@%+=:,./-]+$/.test(escaped) ? escaped : `"${escaped}"`
}
