{% materialization view, adapter='dataprism' %}
  {{ return(dataprism_declare('VIEW', 'view')) }}
{% endmaterialization %}

{% materialization table, adapter='dataprism' %}
  {{ return(dataprism_declare('MATERIALIZED VIEW', 'materialized_view')) }}
{% endmaterialization %}

{% materialization materialized_view, adapter='dataprism' %}
  {{ return(dataprism_declare('MATERIALIZED VIEW', 'materialized_view')) }}
{% endmaterialization %}

{% materialization source, adapter='dataprism' %}
  {{ return(dataprism_declare('TABLE', 'table')) }}
{% endmaterialization %}

{% materialization sink, adapter='dataprism' %}
  {{ return(dataprism_declare('SINK', none)) }}
{% endmaterialization %}

{# Adds the model to the run's release. `type` is dbt's name for its kind, which a sink lacks. #}
{% macro dataprism_declare(kind, type) %}
  {% set relation = this.incorporate(type=type) %}
  {% if config.get('sql_header') %}
    {% do exceptions.raise_compiler_error('A release cannot hold an sql_header. Use a pre-hook.') %}
  {% endif %}
  {% if pre_hooks %}
    {{ run_hooks(pre_hooks, inside_transaction=false) }}
    {{ run_hooks(pre_hooks, inside_transaction=true) }}
    {% do adapter.commit_if_open() %}
  {% endif %}
  {% if config.get('contract').enforced and kind.endswith('VIEW') %}
    {{ get_assert_columns_equivalent(sql) }}
    {% if model.constraints or model.columns.values() | selectattr('constraints') | list %}
      {% do exceptions.warn('The constraints of ' ~ model.name ~ ' are not enforced, because it is a view. Use data tests.') %}
    {% endif %}
  {% endif %}

  {% set statements %}{% call adapter.declare(model.unique_id, relation, kind, sql, config) %}
    {% if type and config.get('grants') %}
      {% do apply_grants(relation, config.get('grants'), should_revoke=true) %}
    {% endif %}
    {% if type and config.get('persist_docs') %}
      {% do persist_docs(relation, model) %}
    {% endif %}
    {% if post_hooks %}
      {{ run_hooks(post_hooks, inside_transaction=true) }}
      {% do adapter.commit_if_open() %}
      {{ run_hooks(post_hooks, inside_transaction=false) }}
    {% endif %}
    {% do adapter.commit_if_open() %}
  {% endcall %}{% endset %}

  {% do write(statements) %}
  {% do store_raw_result('main', message='DECLARED', code='DECLARED', rows_affected=-1) %}
  {{ return({'relations': [relation] if type else []}) }}
{% endmacro %}
