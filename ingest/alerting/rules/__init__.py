"""Recording and alerting rules: parsing, evaluation, alert states, templates and notifications."""
