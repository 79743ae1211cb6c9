# `make docs` builds this site into build/site. scripts/site/hooks.py derives the navigation from
# docs/README.md. The site loads nothing from other hosts.
site_name: LoomCache
site_dir: build/site
strict: true
use_directory_urls: false # The pages can then also be opened as files.
hooks: [scripts/site/hooks.py]
extra_css: [assets/site.css]

theme:
  name: material
  font: false # The default fonts come from another host.
  palette: {primary: blue grey, accent: blue}
  features: [navigation.top, search.highlight, content.code.copy]

markdown_extensions:
  - sane_lists
  - toc:
      permalink: true
      # This function gives a heading the same anchor as GitHub does.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
  - pymdownx.escapeall
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        # The theme would handle the class "mermaid" itself, with a script from another host.
        - {name: mermaid, class: diagram, format: !!python/name:pymdownx.superfences.fence_div_format ""}
