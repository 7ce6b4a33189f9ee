global: {scrape_interval: 1s}
scrape_configs:
  - job_name: proxy
    static_configs: [{targets: ["proxy:8080"]}]
