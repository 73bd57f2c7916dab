/** The page about trusting the drive's certificate. It is available without logging in. */
import { Mark } from '../ui/mark'

const STEPS = [
  [
    'Windows',
    'Open the file, choose “Install certificate”, then “Trusted Root Certification Authorities”.',
  ],
  [
    'Mac',
    'Open the file in Keychain Access, double-click the certificate, and choose “Always Trust”.',
  ],
  [
    'iPhone and iPad',
    'Open the file and install the profile. Then turn it on in Settings > General > About > Certificate Trust Settings.',
  ],
  ['Android', 'In Settings, search for “CA certificate”, and choose the file.'],
  [
    'Linux',
    'In Firefox and Chrome, search the settings for “certificates”, and import the file as an authority.',
  ],
] as const

/** Offers the drive's CA certificate for download, with installation steps for each platform. */
export function Trust() {
  return (
    <main className="center">
      <Mark state="whole" />
      <h1>Trust this drive</h1>
      <p className="trust">
        Browsers show a security warning because this drive issued its own certificate. Install the
        certificate once on each device. It is valid only for names and addresses on your own
        network. If your device shows a fingerprint, compare it with the one that dps-node printed
        at startup.
      </p>
      <a className="btn main" href="/ca.crt" download="drive.crt">
        Download the certificate
      </a>
      <dl className="trust">
        {STEPS.map(([system, text]) => (
          <div key={system}>
            <dt>{system}</dt>
            <dd className="muted">{text}</dd>
          </div>
        ))}
      </dl>
      <a className="link" href="#/">
        Log in
      </a>
    </main>
  )
}
