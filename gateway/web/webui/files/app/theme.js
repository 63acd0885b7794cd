// Light or dark. The page follows the system until the user chooses the other.

const system = () => (matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light')
const { style } = document.documentElement

export function restoreTheme() {
  try {
    style.colorScheme = localStorage.getItem('theme') ?? ''
  } catch {
    // The browser refuses storage.
  }
}

export function toggleTheme() {
  const wanted = (style.colorScheme || system()) === 'dark' ? 'light' : 'dark'
  style.colorScheme = wanted === system() ? '' : wanted
  try {
    localStorage.setItem('theme', style.colorScheme)
  } catch {
    // The choice then lasts until the reload.
  }
}
